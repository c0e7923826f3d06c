package targets

import (
	"fmt"
	"io"
	"slices"

	"pstorage/internal/dhchap"
	"pstorage/internal/nqn"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/trust/sealed"
)

// hashNamespaceSizes adds the sizes that a subsystem presents on all its paths. A volume can grow
// without a new revision of its target.
func hashNamespaceSizes(h io.Writer, v *fsm.View, t *fsmpb.Target) {
	if !nqn.Is(t.Name) {
		return
	}
	for _, l := range t.Luns {
		if f, err := v.File(l.File); err == nil {
			fmt.Fprintf(h, "s %d\n", f.Node.Size)
		}
	}
}

// isForeignNamespace reports whether a namespace has the identity of a volume in another cluster.
// Its hosts may have newer data from there, and nothing shows that an NVMe host is reconnecting.
func isForeignNamespace(t *fsmpb.Target, f *fsm.File) bool {
	return nqn.Is(t.Name) && len(f.Node.Creation.GetSerial()) > 0
}

// checkSubsystemSecrets refuses accounts with which no NVMe host could authenticate.
func (s *Service) checkSubsystemSecrets(t *fsmpb.Target) error {
	if !nqn.Is(t.Name) || t.Account == "" {
		return nil
	}
	key, err := s.leader.Key()
	if err != nil {
		return err
	}
	return s.leader.View(func(v *fsm.View) error {
		for _, user := range []string{t.Account, t.Mutual} {
			if a, err := v.Account(user); err == nil { // the command reports a missing one
				secret, _ := sealed.Open(key, a.User, a.Sealed) // one that cannot be opened has to be set again too
				if err := checkHostSecret(t, user, secret); err != nil {
					return err
				}
			}
		}
		return nil
	})
}

// checkSubsystemsOf refuses a new secret that would lock the hosts of a subsystem out.
func (s *Service) checkSubsystemsOf(user string, secret []byte) error {
	return s.leader.View(func(v *fsm.View) error {
		for _, t := range v.Targets() {
			if nqn.Is(t.Name) && slices.Contains(fsm.AccountsOf(t), user) {
				return checkHostSecret(t, user, secret)
			}
		}
		return nil
	})
}

func checkHostSecret(t *fsmpb.Target, user string, secret []byte) error {
	if _, err := dhchap.Parse(secret); err != nil {
		return invalid("account %s of subsystem %.223s: %v", user, t.Name, err)
	}
	return nil
}
