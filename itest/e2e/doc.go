// Package e2e tests the program end to end, as its users have it: the daemons and commands are
// processes of the built binary, and qemu-img, fio and libiscsi are their clients. No test looks
// inside a process.
//
//	go test -tags e2e ./itest/e2e            everything, as continuous integration runs it
//	go test -tags e2e -short ./itest/e2e     smaller amounts
//
// Each test has a folder and processes of its own, and ends these by their numbers. More tests of
// this kind are in failures (hosts that are cut off, disks that fail), library (programs that use
// the client library) and upgrade (what the last release left).
package e2e
