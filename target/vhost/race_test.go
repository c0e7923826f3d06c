//go:build race

package vhost

// raceDetector: sync.Pool drops items at random.
const raceDetector = true
