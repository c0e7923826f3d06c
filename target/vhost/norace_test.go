//go:build !race

package vhost

const raceDetector = false
