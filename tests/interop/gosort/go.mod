module pyetcd.dev/gosort

go 1.27.0
