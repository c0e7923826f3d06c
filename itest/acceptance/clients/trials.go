package clients

import (
	"pstorage/itest/acceptance/trial"
)

type runner struct{ *trial.Env }

// Trials returns the acceptance tests of this package.
func Trials(env *trial.Env) []trial.Trial {
	j := &runner{env}
	return []trial.Trial{
		{Name: "failover", Run: j.failover},
		{Name: "conformance", Run: j.conformance},
		{Name: "guest-iscsi", Run: j.guestISCSI},
		{Name: "guest-nbd", Run: j.guestNBD},
		{Name: "guest-lun", Run: j.guestLUN},
		{Name: "guest-multipath", Run: j.guestMultipath},
		{Name: "guest-reservations", Run: j.guestReservations},
		{Name: "guest-failover", Run: j.guestFailover},
		{Name: "guest-failover-multipath", Run: j.guestFailoverMultipath},
		{Name: "guest-failover-reservations", Run: j.guestFailoverReservations},
		{Name: "guest-failover-mount", Run: j.guestFailoverMount},
		{Name: "alua", Run: j.alua},
		{Name: "nvme", Run: j.nvme},
		{Name: "guest-bond", Run: j.guestBond},
		{Name: "guest-map", Run: j.guestMap},
	}
}
