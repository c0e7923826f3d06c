package targets

import (
	"context"

	"pstorage/meta/fsm"
)

// exclusion keeps the writers of mounts away from the files of LUNs during a change that has them
// served. The change may take several attempts.
type exclusion struct {
	leader Leader
	ends   []func()
}

// begin fails if a mount has one of the files open for writing.
func (e *exclusion) begin(ctx context.Context, files fsm.LUNFiles) error {
	end, err := e.leader.ExcludeWriters(ctx, files)
	if err == nil {
		e.ends = append(e.ends, end)
	}
	return err
}

func (e *exclusion) end() {
	for _, end := range e.ends {
		end()
	}
}
