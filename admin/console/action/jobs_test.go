package action

import (
	"fmt"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"pstorage/admin"
	"pstorage/itest/harness/effort"
)

// open returns a form as the console shows it for a link, which is ID?QUERY.
func (s *session) open(link string) *Form {
	s.Helper()
	id, query, _ := strings.Cut(link, "?")
	values, err := url.ParseQuery(query)
	s.must(err)
	form := &Form{Values: values, Fresh: true, Address: "127.0.0.1"}
	s.must(s.dialogs.Prepare(s.Context(), "anna", Find(id), form))
	return form
}

func (s *session) doAll(forms ...string) {
	s.Helper()
	for _, form := range forms {
		s.do(step{form: form})
	}
}

// checkJobs needs the volume db, and the repository local with a backup of it.
func (s *session) checkJobs() {
	s.doAll("create?name=served&size=1G&replicas=1", "serve-iscsi?"+s.open("serve-iscsi?volume=served&initiators=iqn.a&address=127.0.0.9").Values.Encode())
	s.checkRepositories()
	s.checkSchedules()
	s.doAll("mkdir?name=vms", "create?name=vms/a&size=1M&replicas=1", "backup?volume=vms/a", "restore-directory?backup=vms&name=vms2")
	_, err := s.cluster.Admin.Volume(s.Context(), "vms2/a")
	s.must(err)
	for _, step := range []step{ // the end-to-end tests have a second cluster
		{form: "invite-peer?peer=west&addresses=127.0.0.1:1,127.0.0.1:2", says: "invited west"},
		{form: "edit-peer?peer=west&listen=127.0.0.1:3", says: "changed peer west"},
		{form: "unpair?peer=west", asks: "Unpair west?", refuse: true, code: admin.Refused},
		{form: "unpair?peer=west", asks: "Unpair west?", says: "unpaired west"},
		{form: "join-peer?peer=east&addresses=127.0.0.1:1&token=pstorage-mirror-hushed", code: admin.Invalid},
		{form: "create-mirror?mirror=m&paths=db&peer=west&interval=soon", code: admin.Invalid, says: "invalid interval"},
		{form: "edit-mirror?mirror=m&interval=1h&bandwidth=5", code: admin.Invalid, says: "at least 64KiB"},
	} {
		if state := s.do(step); strings.Contains(fmt.Sprint(state), "hushed") {
			s.Errorf("the token is in %+v", state)
		}
	}
	for verb := range strings.FieldsSeq("sync clone demote promote force-promote resync remove") {
		s.do(step{form: verb + "-mirror?mirror=m&directory=d", code: admin.NotFound, says: "no mirror is named m"})
	}
}

func (s *session) checkRepositories() {
	directory, occupied := filepath.Join(s.TempDir(), "new"), s.TempDir()
	s.must(os.WriteFile(filepath.Join(occupied, "file"), nil, 0o600))
	const create, attach = "create-repository?store=Directory&password=hushed&again=hushed&", "attach-repository?store=Directory&name=nas&"
	for _, step := range []step{
		{form: create + "name=nas&directory=relative", code: admin.Invalid, says: "absolute path"},
		{form: create + "name=nas&directory=" + occupied, code: admin.Exists, says: "is not empty"},
		{form: create + "name=nas&directory=" + directory + "/mistyped", code: admin.Invalid, says: "is mounted"},
		{form: create + "name=local&directory=" + directory, code: admin.Exists, says: "repository local already exists"},
		{form: "create-repository?store=Directory&password=hushed&again=other&name=nas&directory=" + directory, code: admin.Invalid, says: "do not match"},
		{form: create + "name=a/b&directory=" + directory, code: admin.Invalid, says: "created a repository in"},
		{form: "create-repository?store=Directory&password=unlike&again=unlike&name=nas&directory=" + directory, code: admin.Exists, says: "attach it"},
		{form: create + "name=nas&directory=" + directory, says: "as nas"},
		{form: "remove-repository?name=nas&password=unlike", code: admin.Refused, says: "last copy"},
		{form: "remove-repository?name=nas&password=hushed", says: "removed repository nas"},
		{form: attach + "password=unlike&directory=" + directory, code: admin.Refused, says: "password"},
		{form: attach + "password=hushed&directory=" + directory, says: "as nas"},
		{form: "remove-repository?name=nas&password=hushed"},
	} {
		s.do(step)
	}
	if entries, _ := os.ReadDir(occupied); len(entries) != 1 {
		s.Errorf("a directory with other files now has %v", entries)
	}
}

func (s *session) checkSchedules() {
	const create = "create-backup-schedule?name=nightly&paths=db+%22a+b%22"
	s.do(step{form: "create?name=a+b&size=1M&replicas=1"})
	s.do(step{form: create, code: admin.Invalid, says: "how many backups"})
	s.do(step{form: create + "&monthly=3&bandwidth=100000001&group=on&no-verify=on&at=22:30", says: "backs up 2 volumes to local: monthly=3"})
	s.do(step{form: create + "&daily=1", code: admin.Exists})
	form := s.open("edit-backup-schedule?name=nightly").Values
	form.Set("hourly", "2")
	s.do(step{form: "edit-backup-schedule?" + form.Encode(), says: "hourly=2 monthly=3"})
	s.do(step{form: "edit-backup-schedule?" + form.Encode(), code: admin.Refused, says: "modified after"})
	got, err := findBackupSchedule(s.Context(), s.cluster.Admin, "nightly")
	if err != nil || len(got.Paths) != 2 || got.Bandwidth != 100000001 || !got.Group || got.Verify || got.At != "22:30" {
		s.Errorf("an edit has changed other settings: %+v, %v", got, err)
	}
	s.do(step{form: "run-backup-schedule?name=nightly", says: "2 volumes"})
	s.do(step{form: "remove-repository?name=local&password=secret", code: admin.Refused, says: "nightly"})
	s.do(step{form: "remove-backup-schedule?name=nightly"})
}

// access describes who can log in to a target, and the host groups of its LUNs.
func (s *session) access(target string) string {
	s.Helper()
	t, err := s.cluster.Admin.Target(s.Context(), target)
	s.must(err)
	text := fmt.Sprint(t.Initiators)
	for _, l := range t.LUNs {
		text += fmt.Sprintf(" %d:%s", l.Number, strings.Join(l.GroupList(), ","))
	}
	return text
}

func TestServingAVolumeChangesNoOtherAccessUnasked(t *testing.T) {
	effort.Slow(t)
	s := newSession(t)
	expect := func(target, want string) {
		t.Helper()
		if got := s.access(target); got != want {
			t.Errorf("target %s has %q, want %q", target, got, want)
		}
	}
	for name := range strings.FieldsSeq("a b c d") {
		s.do(step{form: "create?size=1G&name=" + name})
	}
	s.do(step{form: "serve-iscsi?volume=a&initiators=*&name=own&address=127.0.0.1", code: admin.Invalid, says: "each initiator"})
	const own = "serve-iscsi?volume=a&initiators=InitiatorName%3Diqn.x:A&name=own&address=127.0.0.1"
	s.do(step{form: "nbd-export?volume=a&to=127.0.0.1"})
	s.do(step{form: own, code: admin.Refused, says: "The setup is incomplete"})
	expect("own", "[iqn.x:a]")
	s.doAll("nbd-unexport?export=a", own, own)
	expect("own", "[iqn.x:a] 1:host-a")
	s.do(step{form: "serve-iscsi?volume=b&initiators=iqn.x:a&name=own", code: admin.Exists, says: "select it in the list"})
	s.do(step{form: "serve-iscsi?volume=a&initiators=iqn.x:b&target=own", code: admin.Exists, says: "already LUN 1"})

	s.doAll("create-target?name=listed&address=127.0.0.2&initiator=iqn.x:old", "add-lun?target=listed&lun=1&size=1G")
	const listed = "serve-iscsi?volume=b&initiators=iqn.y:a&target=listed" // a different initiator, whose name ends alike
	s.do(step{form: listed, asks: "iqn.y:a will also have access to LUN 1 (", refuse: true, code: admin.Refused, says: "no changes were made"})
	expect("listed", "[iqn.x:old] 1:all")
	values, _ := url.ParseQuery(strings.TrimPrefix(listed, "serve-iscsi?"))
	dialog, err := s.dialogs.Start(Order{Action: Find("serve-iscsi"), Values: values})
	s.must(err)
	first := dialog.Await(time.Minute)
	s.do(step{form: "add-lun?target=listed&lun=2&size=1G"})
	dialog.Answer(first.Asked, true)
	if second := dialog.Await(time.Minute); !strings.Contains(second.Question, "access to LUNs 1 (") {
		t.Errorf("a LUN that was added during the question: %+v", second)
	}
	dialog.Stop()
	<-dialog.Done()
	s.do(step{form: listed, asks: "Starting it also serves LUNs 1 ("})
	expect("listed", "[iqn.x:old iqn.y:a] 1:all 2:all 3:host-a-2")

	s.doAll("create-target?name=open&address=127.0.0.3", "serve-iscsi?volume=c&group=host-a&target=open")
	expect("open", "[] 1:host-a")

	s.doAll("create-chap?user=u&password=long+enough+1&again=long+enough+1", "create-group?group=chap&initiators=iqn.z&account=u",
		"create-target?name=secured&address=127.0.0.4", "add-lun?target=secured&lun=1&size=1G&groups=chap")
	s.do(step{form: "serve-iscsi?volume=d&initiators=iqn.z&target=secured", code: admin.Refused, says: "could lose LUNs"})
	_, err = s.cluster.Admin.CreateHostGroup(t.Context(), "empty", admin.HostGroupOptions{})
	s.must(err)
	s.do(step{form: "serve-iscsi?volume=d&group=empty&name=new&address=127.0.0.5", code: admin.NotFound, says: "no members"})

	s.checkRollbackConfirmation()
}

// checkRollbackConfirmation needs the volume d.
func (s *session) checkRollbackConfirmation() {
	s.do(step{form: "snapshot?volume=d&name=s"})
	shown := s.open("switch?snapshot=d@s")
	s.do(step{form: "delete-snapshot?snapshot=d@s", asks: "d@s"})
	s.do(step{form: "snapshot?volume=d&name=s"})
	s.do(step{form: "switch?" + shown.Values.Encode(), asks: shown.Plan, refuse: true, code: admin.Refused})
	form := "switch?" + s.open("switch?snapshot=d@s").Values.Encode()
	s.do(step{form: form, says: "rolled back d"})
	s.do(step{form: form, asks: "Roll back d", refuse: true, code: admin.Refused})
}

func TestCredentialsInALocationAreRefusedAndNotShown(t *testing.T) {
	a := Find("attach-repository")
	for _, wrong := range []url.Values{{"bucket": {"s3://key:hushed@b/p"}}, {"endpoint": {"https://key:hushed@host"}}, {"endpoint": {"key:hushed@host"}}} {
		values := url.Values{"name": {"r"}, "store": {inBucket}, "bucket": {"s3://b"}, "access-key": {"hushed"}, "secret-key": {"hushed"}, "password": {"hushed"}}
		if err := a.Check(values); err != nil {
			t.Fatal(err)
		}
		maps.Copy(values, wrong)
		err := a.Check(values)
		if shown := fmt.Sprint(err, a.Line(Site{}, values), a.formPage(values)); err == nil || strings.Contains(shown, "hushed") {
			t.Errorf("%v: %s", wrong, shown)
		}
	}
	if err := a.Check(url.Values{"name": {"r"}, "store": {inDirectory}, "directory": {"/mnt/a:b@c"}, "password": {"p"}}); err != nil {
		t.Error(err)
	}
}

func TestAQuotedListKeepsItsNames(t *testing.T) {
	names := []string{"a", "b c", `d"e`, `"`, "/"}
	if got := (Field{Quoted: true}).split(quoted(names...)); !slices.Equal(got, names) {
		t.Errorf("%q", got)
	}
}
