package packages

import (
	"context"
	"errors"
)

// countMoves prints how many failovers and rebuilds the event log has.
const countMoves = "{ p get-event -n 10000 --json | grep -cE '\"(ha-failover|chunk-server-offline)\"' || true; }"

// shutDown stops the cluster with one command, cuts the power of all hosts, and boots the host with
// the target last. The cluster must come back as it was. No client may be running.
func (s *Site) shutDown(ctx context.Context) error {
	last := s.machines[2]
	if err := s.moveTarget(ctx, last); err != nil {
		return err
	}
	if err := await(ctx, func() error { return s.on(ctx, 0, "p shutdown --dry-run") }); err != nil { // until the guests' volumes are closed
		return err
	}
	if err := s.on(ctx, 0, countMoves+" >/root/moves\nsync\np shutdown -y"); err != nil {
		return err
	}
	err := await(ctx, func() error {
		return s.onAll(ctx, `[ -z "$(systemctl list-units --no-legend --state=active,activating,deactivating \
			'pstorage-csd@*' pstorage-mdsd.service pstorage-targetd.service)" ]`)
	})
	for _, m := range s.machines {
		err = errors.Join(err, m.crash())
	}
	if err != nil {
		return err
	}
	return doAll(ctx,
		step{"boot two hosts", func(ctx context.Context) error {
			return errors.Join(s.machines[0].powerOn(ctx), s.machines[1].powerOn(ctx))
		}},
		step{"wait for the third", func(ctx context.Context) error {
			return await(ctx, func() error { return s.on(ctx, 0, "{ p stat --json || true; } | grep 'nothing fails over'") })
		}},
		step{"boot the third", last.powerOn},
		step{"healthy", s.awaitHealthy},
		step{"nothing has moved", func(ctx context.Context) error { return s.on(ctx, 0, "[ $("+countMoves+") = $(cat /root/moves) ]") }},
		step{"data", s.checkData})
}
