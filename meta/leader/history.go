package leader

import (
	"context"
	"errors"

	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/history"
)

// GetHistory returns the cluster's load, space and state over the last day.
func (l *Leader) GetHistory(_ context.Context, in *metapb.GetHistoryRequest) (*metapb.GetHistoryReply, error) {
	out, err := l.history.Get(in)
	if errors.Is(err, history.ErrStep) {
		err = invalid("%v", err)
	}
	return out, Status(err)
}
