package action

import (
	"net/url"
	"slices"
	"strings"
	"testing"

	"pstorage/admin"
)

func TestConfirmationsCoverOnlyWhatWasShown(t *testing.T) {
	s := newSession(t)
	for _, form := range []string{"create?name=a&size=1G", "create?name=b&size=1G", "create-target?name=t&address=127.0.0.1", "add-lun?target=t&lun=1&size=1G"} {
		s.do(step{form: form})
	}
	later := func(forms ...string) func() {
		return func() {
			for _, form := range forms {
				s.do(step{form: form})
			}
		}
	}
	replace := func() {
		s.do(step{form: "remove?volume=a", asks: "a"})
		s.do(step{form: "create?name=a&size=2G"})
	}
	s.do(step{form: "delete-volumes?volumes=a&volumes=b", asks: "Delete 2 volumes", meanwhile: replace, code: admin.Failed, says: "b: deleted"})
	if v, err := s.cluster.Admin.Volume(t.Context(), "a"); err != nil || v.Size != 2<<30 {
		t.Errorf("the new volume of the same name: %+v, %v", v, err)
	}
	s.do(step{form: "delete-target?target=t", asks: "LUN 1", meanwhile: later("add-lun?target=t&lun=2&size=1G"), code: admin.Refused})
	s.do(step{form: "delete-lun?target=t&lun=1", asks: "LUN 1", meanwhile: later("add-lun?target=t&lun=3&size=1G"), code: admin.Refused})

	before, err := s.cluster.Admin.Target(t.Context(), "t")
	s.must(err)
	s.do(step{form: "delete-volumes?volumes=" + url.QueryEscape(before.LUNs[0].Volume), asks: "Delete 1 volume", code: admin.Failed, says: "target"})
	form := strings.TrimPrefix(EditTargetPage(before), "/do/")
	s.do(step{form: strings.Replace(form, "comment=", "comment=new", 1), says: "updated"})
	s.do(step{form: form, code: admin.Refused, says: "modified after this form was opened"})
	if after, err := s.cluster.Admin.Target(t.Context(), "t"); after.Comment != "new" || len(after.LUNs) != 3 || !slices.Equal(after.Portals, before.Portals) {
		t.Errorf("%+v, %v", after, err)
	}
}

func TestASelectionIsLimited(t *testing.T) {
	for n, valid := range map[int]bool{0: false, 1: true, MaxSelection: true, MaxSelection + 1: false} {
		if err := Find("delete-volumes").Check(url.Values{"volumes": slices.Repeat([]string{"a"}, n)}); (err == nil) != valid {
			t.Errorf("%d volumes: %v", n, err)
		}
	}
}

func TestClonesAreDeletedBeforeTheirParents(t *testing.T) {
	s := newSession(t)
	for _, form := range []string{"create?name=a&size=1G", "snapshot?volume=a&name=s", "clone?snapshot=a@s&name=b"} {
		s.do(step{form: form})
	}
	s.do(step{form: "delete-volumes?volumes=a&volumes=b", asks: "Delete 2 volumes", says: "b: deleted\na: deleted"})
}
