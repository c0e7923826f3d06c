package boltsum

import (
	"io"
	"log"
	"slices"
	"strings"
	"syscall"

	bolt "go.etcd.io/bbolt"
)

// commitFailures begin the messages that bbolt logs just before it rolls a failed commit back.
var commitFailures = []string{"growing db size failed", "writing data failed", "writeMeta failed"}

// scanGuard keeps a failed commit from ending the process. To rebuild its free list, bbolt would
// read every page in a new goroutine, where the SIGBUS of a dead disk cannot be caught. Its logger
// is the only hook before that, so the guard ends the transaction from there. The commit's pages
// then stay allocated until the database is reopened.
type scanGuard struct{ bolt.Logger }

func newScanGuard() scanGuard {
	return scanGuard{&bolt.DefaultLogger{Logger: log.New(io.Discard, "", 0)}}
}

// Errorf panics for Catch if a commit has failed. A full disk is readable, and needs its free list.
func (scanGuard) Errorf(format string, args ...any) {
	if !slices.ContainsFunc(commitFailures, func(prefix string) bool { return strings.HasPrefix(format, prefix) }) {
		return
	}
	if err, ok := args[len(args)-1].(error); ok && !isDiskFull(err) {
		panic(damage{err})
	}
}

// isDiskFull compares the end of the message, because bbolt keeps only the text of an error that
// occurs while it grows the file.
func isDiskFull(err error) bool {
	text := err.Error()
	return strings.HasSuffix(text, syscall.ENOSPC.Error()) || strings.HasSuffix(text, syscall.EDQUOT.Error())
}
