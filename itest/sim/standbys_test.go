package sim

import (
	"context"
	"slices"
	"testing"
	"time"

	"pstorage/itest/harness/effort"
	"pstorage/meta/metapb"
)

func TestEveryPromiseHoldsWhileVotesMove(t *testing.T) {
	effort.Slow(t)
	for name, others := range map[string][]Fault{
		"outages":      slices.Concat(MetaFaults, NetworkFaults),
		"replacements": LostMetaFaults,
		"old copies":   slices.Concat(ForgetFaults, ForgetFaults),
	} {
		t.Run(name, func(t *testing.T) {
			promoted, runs := 0, seeds(t, 1)
			for _, seed := range runs {
				r := Run(t, Options{Seed: seed, Standbys: true, Faults: slices.Concat(VoteFaults, others, ClientFaults[:1]), Time: 90 * time.Second})
				report(t, seed, r)
				promoted += r.Promoted
			}
			if len(runs) >= 10 && name == "outages" && promoted == 0 {
				t.Error("no standby has got a vote")
			}
		})
	}
}

func TestTheClusterOutlivesTwoOfItsFirstVoters(t *testing.T) {
	effort.Slow(t)
	r := Run(t, Options{Seed: 1, Standbys: true, Brief: true, Script: func(s *Sim) {
		for _, m := range s.mds[:standbyServers] {
			time.Sleep(voteOutage)
			m.stop()
		}
		time.Sleep(voteOutage)
		s.mds[standbyServers].stop()
		s.untilDone("admin", "asks for the status", func() error { return s.ask(askStatus) })
		s.heal()
	}})
	report(t, 1, r)
	if r.Promoted != standbyServers {
		t.Errorf("%d standbys vote", r.Promoted)
	}
}

func askStatus(ctx context.Context, c metapb.MetaClient) error {
	_, err := c.Status(ctx, &metapb.StatusRequest{})
	return err
}
