module pyetcd.dev/gotls

go 1.27.0

godebug default=go1.26 // as in etcd's releases
