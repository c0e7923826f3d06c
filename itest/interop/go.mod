module pstorage/itest/interop

go 1.26.8

require (
	github.com/gostor/gotgt v0.2.2
	github.com/pojntfx/go-nbd v0.3.2
	github.com/sirupsen/logrus v1.9.0
)
