package scsi

import (
	"context"
	"errors"

	"pstorage/blockstore/block"
)

var errSkipped = errors.New("the command was aborted or has expired")

// startBlocking hands the command to a goroutine of the LU. The command changes state that is saved
// outside of this process, which may take long.
func startBlocking(t *Task) bool {
	t.request(block.Read, 0, nil, 0)
	t.lu.blocking.add(t)
	return false
}

// execute runs the command and completes it like a request. A command that was aborted meanwhile
// does nothing: if a host sent it before it was preempted, it must neither change the reservations
// again nor wait for the preempting command, which waits for this one.
func (t *Task) execute(ctx context.Context) {
	if t.abandoned.Load() || t.nexus.hasExpired() {
		t.Req.Err = errSkipped
		t.complete()
		return
	}
	switch t.cmd.op {
	case opReserveOut:
		t.lu.reserveOut(t)
	case opSanitize:
		u := t.lu
		u.exitFailure(t)
		t.complete()
	default:
		t.Req.Err = t.lbaStatus(ctx)
		t.complete()
	}
}

func (t *Task) complete() {
	batch := [1]*block.Request{&t.Req}
	t.Req.Done.Complete(batch[:])
}
