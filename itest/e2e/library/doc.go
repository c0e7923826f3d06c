// Package library tests and measures the client library (blockstore) as another program uses it:
// over TCP, against a real metadata server in this process and real chunk servers, in this process
// or in processes that are killed.
//
//	go test -tags e2e ./itest/e2e/library
//	go test -tags e2e -run XXX -bench . ./itest/e2e/library
package library
