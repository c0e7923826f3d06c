package block

import "errors"

// probe is the completer of IsDead's request.
type probe chan error

func (p probe) Complete(batch []*Request) { p <- batch[0].Err }

// IsDead reports whether a device can serve no more requests. It submits a read of length 0, which
// needs no server: only a device that is closed or has lost its lease refuses it. A device that
// waits for the renewal of its lease answers later, and counts as alive.
func IsDead(d Device) bool {
	err := Probe(d)
	return errors.Is(err, ErrLostLease) || errors.Is(err, ErrClosed)
}

// Probe returns the error with which a device refuses the read of IsDead at once, or nil.
func Probe(d Device) error {
	answer := make(probe, 1)
	d.Submit([]*Request{{Op: Read, Done: answer}})
	select {
	case err := <-answer:
		return err
	default:
		return nil
	}
}
