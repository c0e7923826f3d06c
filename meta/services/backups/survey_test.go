package backups

import (
	"path"
	"strings"
	"testing"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
)

// makeFile creates a small file as a mount does.
func (s *site) makeFile(name string) {
	var directory *fsm.File
	s.must(nil, s.View(func(v *fsm.View) (err error) { directory, err = v.Lookup(path.Dir(name)); return err }))
	s.must(s.Propose(s.t.Context(), &fsmpb.Command{Command: &fsmpb.Command_MakeInode{MakeInode: &fsmpb.MakeInode{
		Folder: directory.ID, Name: strings.TrimPrefix(name, directory.Path+"/"), Token: 1, Posix: &fsmpb.Posix{}}}}))
}

func TestADirectoryIsDueAsAWholeWithItsFilesAndTheVolumesBesideThem(t *testing.T) {
	inSite(t, func(s *site) {
		s.create("/site/", "/site/alone", "/site/ct/", "/site/ct/beside")
		s.set(&metapb.BackupSchedule{Daily: 7}, "/site", "/site/ct")
		s.due("site/alone site/ct/beside")

		s.makeFile("/site/ct/config")
		s.run("site/alone site/")
		s.makeFile("/site/ct/image")
		s.due("") // a backup of that file alone would not fit the others
		s.conditions()
	})
}
