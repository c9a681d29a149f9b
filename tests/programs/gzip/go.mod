module go-gzip

go 1.25

require github.com/klauspost/pgzip v1.3.1

require github.com/klauspost/compress v1.21.0 // indirect
