package targets

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/leader"
	"pstorage/meta/targetpb"
	"pstorage/meta/trust/sealed"
)

// maxWait bounds how long Sync waits. It is well under silentAfter: a node that waits is alive.
const maxWait = 2 * time.Second

// Sync records what a node serves, and returns what it has to serve. If that differs from what the
// node has, Sync returns at once; otherwise when it changes, or after the time that the node is
// ready to wait.
func (s *Service) Sync(ctx context.Context, in *targetpb.SyncRequest) (*targetpb.SyncReply, error) {
	if err := checkSync(in); err != nil {
		return nil, leader.Status(err)
	}
	host, other, err := s.admit(ctx, in)
	if err != nil {
		return nil, leader.Status(err)
	}
	if other != nil {
		return &targetpb.SyncReply{Changed: true, Refused: other}, nil
	}
	wait := time.NewTimer(min(time.Duration(in.WaitMs)*time.Millisecond, maxWait))
	defer wait.Stop()
	out, err := s.await(ctx, host, in, wait.C)
	if err == nil {
		err = s.leader.Verify(ctx) // an earlier leader must not assign targets
	}
	if err != nil {
		return nil, leader.Status(err)
	}
	return out, nil
}

// await returns a node's assignment when that differs from what the node has, or the time is up.
func (s *Service) await(ctx context.Context, host string, in *targetpb.SyncRequest, up <-chan time.Time) (*targetpb.SyncReply, error) {
	for over := false; ; {
		s.mu.Lock()
		changed := s.changed
		s.mu.Unlock()
		out, err := s.assignment(host, in)
		if err != nil || out.Changed || over {
			return out, err
		}
		select {
		case <-changed:
		case <-up:
			over = true
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-s.leader.Done():
			return nil, leader.ErrDeposed
		}
	}
}

// assignment returns a node's assignment if that differs from what the node has.
func (s *Service) assignment(host string, in *targetpb.SyncRequest) (*targetpb.SyncReply, error) {
	key, keyErr := s.leader.Key()
	out := &targetpb.SyncReply{}
	err := s.leader.View(func(v *fsm.View) error {
		targets, accounts := assigned(v, host)
		relays := s.relayAddresses(targets)
		out.Revision = digest(v, targets, accounts, relays)
		if out.Changed = out.Revision != in.Revision; !out.Changed {
			return nil
		}
		if len(accounts) > 0 && keyErr != nil {
			return keyErr // another server will hand the key over: until then the node goes on with the targets that it has
		}
		for _, t := range targets {
			described := s.describe(v, t, false)
			described.RelayAddress = relays[t.Name]
			out.Targets = append(out.Targets, described)
		}
		for _, a := range accounts {
			secret, err := sealed.Open(key, a.User, a.Sealed)
			if err != nil {
				s.log.Error("cannot decrypt the secret of a target's account; set the secret again", "user", a.User, "error", err)
				continue
			}
			out.Credentials = append(out.Credentials, &targetpb.Credential{User: a.User, Secret: secret, Id: a.Id})
		}
		return nil
	})
	return out, err
}

// assigned returns a node's targets and the accounts that they use, both by name.
func assigned(v *fsm.View, host string) (targets []*fsmpb.Target, accounts []*fsmpb.Account) {
	var users []string
	for _, t := range v.Targets() {
		if slices.Contains(fsm.HostsOf(t), host) && !lacksApproval(v, t, host) {
			targets = append(targets, t)
			users = append(users, fsm.AccountsOf(t)...)
		}
	}
	slices.Sort(users)
	for _, user := range slices.Compact(users) {
		if a, err := v.Account(user); err == nil {
			accounts = append(accounts, a)
		}
	}
	return targets, accounts
}

// digest identifies an assignment. It hashes names with their revisions, which never repeat, so
// equal digests mean equal assignments. It is never 0, which stands for a node that has no
// assignment yet.
func digest(v *fsm.View, targets []*fsmpb.Target, accounts []*fsmpb.Account, relays map[string]string) uint64 {
	h := sha256.New()
	for _, t := range targets {
		fmt.Fprintf(h, "t %q %d\n%s", t.Name, t.Revision, relays[t.Name])
		hashNamespaceSizes(h, v, t)
	}
	for _, a := range accounts {
		fmt.Fprintf(h, "a %q %d\n", a.User, a.Revision)
	}
	return max(binary.BigEndian.Uint64(h.Sum(nil)), 1)
}
