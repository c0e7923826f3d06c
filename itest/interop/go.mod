module pstorage/itest/interop

go 1.27.0

require (
	github.com/gostor/gotgt v0.2.2
	github.com/pojntfx/go-nbd v0.3.2
	github.com/sirupsen/logrus v1.10.3
)

require golang.org/x/sys v0.13.0 // indirect
