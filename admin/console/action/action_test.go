package action

import (
	"context"
	"errors"
	"log/slog"
	"net/url"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/admin"
)

func TestFormsBecomeTheLinesThatPeopleType(t *testing.T) {
	site := Site{Flags: []string{"-c", "pcs1"}, Cluster: "pcs1", Closed: true}
	for form, want := range map[string]string{
		"set-parameter?parameter=ha.mode":                      "pstorage -c pcs1 set-config ha.mode=",
		"create-chap?user=a&password=s&again=s":                "pstorage -c pcs1 iscsi account-create -u a",
		"delete-volumes?volumes=a&volumes=-b":                  "pstorage -c pcs1 rm -- -b\npstorage -c pcs1 rm a",
		"edit-target?target=t&addresses=a+b,2&account=u&was=x": "pstorage -c pcs1 iscsi set -t t -a a -a b,2 -u u -m '' -i '' --comment ''",
		"create?":                                                          "pstorage -c pcs1 create NAME -s SIZE",
		"create?name=+db+&size=1T&tier=2":                                  "pstorage -c pcs1 create db -s 1T --tier 2",
		"create?name=--help&size=-1":                                       "pstorage -c pcs1 create -s=-1 -- --help",
		"snapshot?volume=a+b&protected=on":                                 "pstorage -c pcs1 snapshot create 'a b' --protected",
		"schedule?volume=db&daily=7":                                       "pstorage -c pcs1 snapshot schedule db daily=7",
		"schedule?volume=db":                                               "pstorage -c pcs1 snapshot schedule db none",
		"export?snapshot=logs/web@a&output=/x":                             "pstorage -c pcs1 export logs/web@a > logs-web-a.export",
		"set-password?account=a&password=s":                                "pstorage -c pcs1 console account-set a",
		"add-cs?device=/dev/sdb&device=/dev/sdc&other=+/dev/sdd+/d&tier=1": "pstorage -c pcs1 disk add /dev/sdb /dev/sdc /dev/sdd /d --tier 1",
		"add-cs?host=h1&erase=on":                                          "pstorage -c pcs1 disk add DEVICE --erase",
		"add-host?role=storage&devices=/dev/sdb":                           "pstorage -c pcs1 make-token --host",
		"drop?server=1027":                                                 "pstorage -c pcs1 disk remove 1027",
	} {
		id, query, _ := strings.Cut(form, "?")
		values, _ := url.ParseQuery(query)
		if got := Find(id).Line(site, values); got != want {
			t.Errorf("%s:\n%s\nwant\n%s", form, got, want)
		}
	}
}

func TestAMissingNameIsNotTakenForThisHost(t *testing.T) {
	if err := Find("drain").Check(url.Values{"host": {""}}); err == nil {
		t.Error("it passes")
	}
}

func TestAShellGetsEachWordAsItIs(t *testing.T) {
	words := []string{"plain", "", "a b", "it's", `"$HOME"`, "`id`", "a;b|c&d", "two\nlines", "*", "~", "#", `\`, "ü"}
	out, err := exec.Command("/bin/sh", "-c", `printf '%s\0' `+Shell(words...)).Output()
	if got := strings.Split(strings.TrimSuffix(string(out), "\x00"), "\x00"); err != nil || !slices.Equal(got, words) {
		t.Errorf("%q, %v", got, err)
	}
}

// askTwice succeeds if both of its questions are answered with yes.
var askTwice = &Action{run: func(ctx context.Context, t *task) error {
	if err := t.confirm(ctx, prompt("first?"), nil); err != nil {
		return err
	}
	return t.result(t.confirm(ctx, prompt("second?"), nil), "done")
}}

func newDialogs(t *testing.T, config func(user string) admin.Config) *Dialogs {
	ctx, cancel := context.WithCancel(t.Context())
	dialogs := NewDialogs(ctx, Backend{Admin: config, Changed: func(context.Context) {}, Logger: slog.New(slog.DiscardHandler)})
	t.Cleanup(func() { cancel(); dialogs.Wait() })
	return dialogs
}

// noCluster is for actions that never use their client.
func noCluster(string) admin.Config { return admin.Config{} }

func TestAnAnswerIsForTheQuestionThatWasRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dialogs := newDialogs(t, noCluster)
		dialog, _ := dialogs.Start(Order{Action: askTwice, User: "anna"})
		first := dialog.Await(time.Minute)
		dialog.Answer(first.Asked, true)
		second := dialog.Await(time.Minute)
		dialog.Answer(first.Asked, true) // a double click
		if s := dialog.Await(time.Minute); s.Question != "second?" || dialogs.Running("anna") != 1 || dialogs.Find("bob", s.ID) != nil {
			t.Fatalf("%+v", s)
		}
		dialog.Answer(second.Asked, true)
		if s := dialog.Await(time.Minute); !s.Succeeded() || s.Output != "done" {
			t.Errorf("%+v", s)
		}
	})
}

func TestNoAnswerMeansNo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dialogs := newDialogs(t, noCluster)
		var all []*Dialog
		for range maxRunning {
			dialog, _ := dialogs.Start(Order{Action: askTwice})
			all = append(all, dialog)
		}
		if _, err := dialogs.Start(Order{Action: askTwice}); !errors.Is(err, ErrBusy) {
			t.Error(err)
		}
		all[0].Stop()
		dialogs.Wait()
		for _, dialog := range all {
			if s := dialog.State(); s.Code != admin.Refused || s.Question != "" {
				t.Errorf("%+v", s)
			}
		}
	})
}

func TestDialogsAndTheirOutputAreBounded(t *testing.T) {
	dialogs := newDialogs(t, noCluster)
	verbose := &Action{run: func(_ context.Context, t *task) error {
		t.say("%s", strings.Repeat("x", maxOutput))
		return t.result(nil, "the end")
	}}
	for range maxKept + 5 {
		dialog, _ := dialogs.Start(Order{Action: verbose})
		<-dialog.Done()
	}
	kept := dialogs.Of("")
	if s := kept[0].State(); len(kept) != maxKept || len(s.Output) > maxOutput || s.LastLine() != "the end" {
		t.Error(len(kept), len(s.Output))
	}
}

func TestAPanicFailsOnlyItsDialog(t *testing.T) {
	dialog, _ := newDialogs(t, noCluster).Start(Order{Action: &Action{run: func(context.Context, *task) error { panic("a bug") }}})
	if <-dialog.Done(); dialog.State().Code != admin.Failed {
		t.Errorf("%+v", dialog.State())
	}
}

func TestANameCannotForgeALineOfTheOutput(t *testing.T) {
	dialog, _ := newDialogs(t, noCluster).Start(Order{Action: &Action{run: func(_ context.Context, t *task) error {
		t.say("created %s", "a\nb")
		return errors.New("c\u202ed has 1073741824 bytes")
	}}})
	if <-dialog.Done(); dialog.State().Output != "created a b\nc d has 1GiB" {
		t.Errorf("%q", dialog.State().Output)
	}
}
