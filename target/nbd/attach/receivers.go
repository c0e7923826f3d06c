package attach

import (
	"context"
	"errors"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// The kernel reads the replies of each connection in a work item that runs as long as the
// connection lasts. If it cannot create a worker within 10 ms, the workqueue's rescuer thread takes
// all pending items of the device and runs them one after the other (rescuer_thread in
// kernel/workqueue.c). Then only the first connection gets a receiver, and requests on the others
// wait until they time out.
//
// Each socket therefore holds one unread byte (nbd.Session.EarlyByte), which shows whether its
// receiver has started. Reconfigure waits for that, so that two items are never pending. Connect
// queues all items at once, so it can only detect the fault, and the supervisor starts over.

// ErrNoReceiver means that the kernel has created a device, but does not read all its connections.
var ErrNoReceiver = errors.New("the kernel has not started a receiver for every connection")

// receiverTimeout is how long a receiver may take to start.
const receiverTimeout = 500 * time.Millisecond

// awaitReceivers reports whether the kernel empties each of the sockets in time.
func awaitReceivers(sockets []int) bool {
	unread := slices.Clone(sockets)
	for began := time.Now(); time.Since(began) < receiverTimeout; time.Sleep(time.Millisecond) {
		if unread = slices.DeleteFunc(unread, isEmpty); len(unread) == 0 {
			return true
		}
	}
	return !slices.ContainsFunc(unread, func(socket int) bool { return !isEmpty(socket) })
}

func isEmpty(socket int) bool {
	n, err := unix.IoctlGetInt(socket, unix.SIOCINQ)
	return err != nil || n == 0
}

// connectSerially replaces a device that lacks receivers with one that has a single live
// connection. The others begin as closed sockets, which keep replaces one at a time. The live one
// comes last, so that it cannot block the rescuer before their receivers have ended.
func (k *supervisor) connectSerially(ctx context.Context) error {
	k.log.Info("the kernel is slow to start its receivers; adding the connections one at a time")
	if err := k.Disconnect(ctx, Status{Volume: k.want.Volume, Index: k.index, Device: k.devicePath(k.index)}); err != nil {
		return err
	}
	k.conns.close()
	k.conns = kernelConns{} // the device had no users, so there are no writes to fence
	closed, peer, err := SocketPair()
	if err != nil {
		return err
	}
	defer closed.Close()
	if err := peer.Close(); err != nil {
		return err
	}
	live, err := k.dialAll(ctx, 1)
	if err != nil {
		return err
	}
	sockets := append(slices.Repeat([]int{int(closed.Fd())}, k.want.Connections-1), live...)
	k.incomplete = true
	if k.index, err = k.Kernel.Connect(k.device, sockets); errors.Is(err, ErrNoReceiver) {
		return nil // the only receiver is late, but nothing is ahead of it
	}
	return err
}
