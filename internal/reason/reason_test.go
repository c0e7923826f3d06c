package reason

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

var (
	errTaken   = New(codes.AlreadyExists, "TEST_TAKEN", "taken")
	errIDTaken = Refine(errTaken, "TEST_ID_TAKEN")
	errBusy    = New(codes.FailedPrecondition, "TEST_BUSY", "busy")
)

func TestReasonsSurviveACallAndRewording(t *testing.T) {
	sent := Status(fmt.Errorf("busy: %w", errIDTaken))
	received := Restore(status.FromProto(sent.Proto()).Err())
	if s := status.Convert(received); s.Code() != codes.AlreadyExists || s.Message() != "busy: taken" {
		t.Errorf("received %v", s)
	}
	reworded := Keep(errors.New("other words"), fmt.Errorf("call: %w", received))
	if _, isStatus := status.FromError(reworded); isStatus || reworded.Error() != "other words" {
		t.Errorf("reworded to %v", reworded)
	}
	for _, err := range []error{received, reworded, Keep(errors.New("never restored"), sent.Err())} {
		if !errors.Is(err, errIDTaken) || !errors.Is(err, errTaken) || errors.Is(err, errBusy) {
			t.Errorf("%v has the reasons %v", err, codesOf(err))
		}
	}
	if errors.Is(Restore(Status(errTaken).Err()), errIDTaken) || Status(errors.New("taken")) != nil || Keep(nil, errBusy) != nil {
		t.Error("a reason has appeared from nowhere")
	}
}

func TestAMessageThatWasReceivedGivesNoReason(t *testing.T) {
	if got := codesOf(status.Error(codes.FailedPrecondition, "/d: directory is not empty")); got != nil {
		t.Errorf("got %q", got)
	}
}

// storedRefusals are messages that tasks have stored. NAME stands for a name that a user has
// chosen.
var storedRefusals = map[string]string{
	"/NAME: snapshot NAME: protected against deletion; unprotect it first": "PROTECTED",
	"snapshot NAME: " + hasClones + ": /NAME, /NAME":                       "CLONED",
	hasClones + ": /NAME": "CLONED",
	"snapshot NAME: " + hasClones + ": LUN 1 of target iqn.t":                                                    "CLONED",
	"quota exceeded: cannot add 2 bytes to directory /NAME, which uses 1 bytes of its quota of 2 bytes":          "QUOTA",
	"/NAME: directory is not empty":                                                                              "NOT_EMPTY",
	"/NAME has 1 snapshot: delete its snapshots and wait for the merge to finish":                                "HAS_SNAPSHOTS",
	"/NAME is in use as a LUN of target iqn.t; remove the LUN instead":                                           "IN_USE",
	"/NAME is in use as LUN 3 of target iqn.t; remove the LUN first":                                             "IN_USE",
	"/NAME: in use on h1; close it there, or try again in 3s if that client has died":                            "IN_USE",
	`it is still in use: /NAME: in use by another client (client-1 on "h1") for at least another 1.5s`:           "IN_USE",
	"account NAME is used by target iqn.t: in use":                                                               "IN_USE",
	"host h1 has /NAME open for writing; disconnect its clients first":                                           "",
	"snapshot NAME belongs to mirror m, and cannot be deleted":                                                   "",
	"/NAME: it was not closed cleanly; open and close it first":                                                  "",
	"too many unfinished tasks; wait for some to finish (the maximum is 100, and 20 for each API token)":         "TOO_MANY_TASKS",
	"/NAME is in use: it has a record of the detached host h1; delete the record with detach --forget":           "IN_USE",
	"/NAME: in use: it is open for writing in a mount on host h1; close it there":                                "IN_USE",
	"the name /NAME is in use by the NBD export e, which allows more; remove the export, or choose another name": "IN_USE",
}

func TestNoNameGivesAStoredRefusalAnotherReason(t *testing.T) {
	names := []string{"v", "quota exceeded", "in use"}
	for message := range storedRefusals {
		name := strings.NewReplacer("NAME", "x", "/", "").Replace(message)
		names = append(names, name, "x: "+name)
	}
	for template, want := range storedRefusals {
		for _, name := range names {
			message := strings.ReplaceAll(template, "NAME", name)
			got := strings.Join(codesOf(Recorded(errors.New(message))), " ")
			if hidden := got == "" && strings.Contains(name, hasClones); got != want && !hidden {
				t.Errorf("%s: got %q, want %q", message, got, want)
			}
		}
	}
}
