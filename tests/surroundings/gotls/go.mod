module pyetcd.dev/gotls

go 1.26.0
