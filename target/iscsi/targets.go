package iscsi

import (
	"strconv"

	"pstorage/target/internal/san"
	"pstorage/target/scsi"
)

// The descriptions of targets, which NVMe shares.
type (
	Targets     = san.Targets
	TargetInfo  = san.Target
	LUN         = san.LUN
	LUNSettings = san.LUNSettings
	Portal      = san.Portal
	Account     = san.Account
	Secret      = san.Secret
	HostGroup   = san.HostGroup
	Access      = san.Access
	SessionInfo = san.Session
)

// NoInitiator, as the only name in TargetInfo.Initiators, admits no initiator.
const NoInitiator = san.NoInitiator

// ErrInvalid means that a target's description is invalid.
var ErrInvalid = san.ErrInvalid

// NewSecret makes a secret from its bytes.
func NewSecret(b []byte) Secret { return san.NewSecret(b) }

// portOf describes an initiator's path to a logical unit.
func portOf(who san.Principal, port, target string, tag uint16, l LUN) scsi.Port {
	return scsi.Port{Initiator: port, Target: target, Tag: tag, LUN: lunID(l.Number), ReadOnly: l.ReadOnly || l.Observer, Observer: l.Observer,
		Account: strconv.FormatUint(who.AccountID, 10) + " " + who.User, Private: who.ByGroup}
}
