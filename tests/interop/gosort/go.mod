module pyetcd.dev/gosort

go 1.26.0
