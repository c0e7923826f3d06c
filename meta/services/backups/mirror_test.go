package backups

import (
	"bytes"
	"testing"
	"time"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/mirrorpb"
)

func mirrorID(n byte) []byte { return bytes.Repeat([]byte{n}, mirrorpb.IDSize) }

// mirror makes volumes the primary of a mirror.
func (s *site) mirror(paths ...string) {
	hash, key, address := make([]byte, 32), make([]byte, 32), []string{"h:2560"}
	for _, c := range []*mirrorpb.PeerChange{
		{Step: &mirrorpb.PeerChange_Add_{Add: &mirrorpb.PeerChange_Add{Lifetime: 60,
			Peer: &mirrorpb.Peer{Name: "west", Id: mirrorID(1), Listen: address, Directory: "/", SecretHash: hash}}}},
		{Step: &mirrorpb.PeerChange_Accept_{Accept: &mirrorpb.PeerChange_Accept{Id: mirrorID(1), SecretHash: hash, PublicKey: key, Addresses: address}}},
	} {
		s.must(s.Propose(s.t.Context(), &fsmpb.Command{Command: &fsmpb.Command_ChangePeer{ChangePeer: c}}))
	}
	s.changeMirror(&mirrorpb.Change{Step: &mirrorpb.Change_Create_{Create: &mirrorpb.Change_Create{
		Name: "m", Peer: "west", Paths: paths, Settings: &mirrorpb.Settings{Interval: 60}}}})
}

func (s *site) changeMirror(c *mirrorpb.Change) {
	s.t.Helper()
	c.Mirror = mirrorID(2)
	s.must(s.Propose(s.t.Context(), &fsmpb.Command{Command: &fsmpb.Command_ChangeMirror{ChangeMirror: c}}))
}

func TestMirroredVolumesAreBackedUpOnlyAtThePrimary(t *testing.T) {
	inSite(t, func(s *site) {
		s.create("/a", "/b", "/c")
		s.mirror("/a", "/b")
		s.set(&metapb.BackupSchedule{Daily: 7, Group: true}, "/")
		specs := s.due("a+b+c")
		s.changeMirror(&mirrorpb.Change{Step: &mirrorpb.Change_Demote{Demote: mirrorID(3)}})
		s.finish("the mirror is not primary", specs...)
		s.run("c")
		s.conditions()

		s.set(&metapb.BackupSchedule{Daily: 7}, "/a", "/b")
		time.Sleep(3 * day)
		s.due("")
		s.conditions() // neither late nor an empty selection

		s.changeMirror(&mirrorpb.Change{Step: &mirrorpb.Change_Promote_{Promote: &mirrorpb.Change_Promote{}}})
		s.run("a b")
		s.conditions()
	})
}
