package reason

import (
	"regexp"
	"strings"
	"sync"
)

// A task stores only the message of its error. This file recognizes the messages on which a caller
// depends, so its texts are frozen.
//
// A name can contain any of these texts. Each pattern is therefore anchored to the start or the end
// of the message, where the server has put its own words. A name can at most hide a reason.

const hasClones = "it has clones; defer the deletion, or flatten or delete them first"

// endings has the fixed ends of refusals, as regular expressions.
var endings = map[string]string{
	"QUOTA":          `, which uses [\w. ]+ of its quota of [\w. ]+`,
	"TOO_MANY_TASKS": `too many unfinished tasks; wait for some to finish \(the maximum is \d+, and \d+ for each API token\)`,
	"NOT_EMPTY":      `directory is not empty`,
	"PROTECTED":      `protected against deletion; unprotect it first`,
	"TOO_MANY":       `: too many snapshots`,
	"TOO_DEEP":       `the chain of clones is too long; flatten the volume first`,
	"HAS_SNAPSHOTS":  `delete its snapshots and wait for the merge to finish`,
	"FLATTENING":     `it is being flattened; wait for that to finish, or cancel it, before taking a snapshot`,
	"NOT_FLATTENING": `it is not being flattened`,
	"IMPORTING":      `an import into it is incomplete`,
	"PENDING":        `it is still being flushed; try again shortly`,
	"LEVEL":          `upgrade all metadata servers first \(list-services -M shows their versions\)`,
	"IN_USE": `: in use|in use by task \d+|in use by a target that is starting|in use by target \S+; stop the target first` +
		`|LUN (\d+ )?of target \S+; (remove the LUN (first|instead)|stop the target first)|already in use as a LUN of target \S+` +
		`|; remove the (schedule|export) first|; remove the export, or choose another name|detach --forget` +
		`|; close it there( first, because its data is still needed|, or try again in \S+ if that client has died)?` +
		`|replicas to be reconciled first; try again in a few minutes|delete them first, or overwrite the file in place` +
		`|\) for at least another \S+|in use: it is open for writing on host \S+`,
}

var (
	endPatterns = sync.OnceValue(func() map[string]*regexp.Regexp {
		all := map[string]*regexp.Regexp{}
		for code, ending := range endings {
			all[code] = regexp.MustCompile("(" + ending + ")$")
		}
		return all
	})
	// clonedPattern matches the one refusal that ends with paths. A snapshot's name has no slash.
	clonedPattern = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`^(snapshot [^/]*: )?` + hasClones + `: (LUN \d+ of target \S+, )*(/|LUN \d+ of target \S+( and \d+ more)?$)`)
	})
)

// Recorded restores the reason of a refusal of which only the message was stored.
func Recorded(refusal error) error {
	return with(refusal, recognize(refusal.Error()))
}

// recognize returns the reasons of a stored message.
func recognize(message string) []string {
	if strings.Contains(message, hasClones) {
		if clonedPattern().MatchString(message) {
			return []string{"CLONED"}
		}
		return nil // its end may be a name
	}
	for code, pattern := range endPatterns() {
		if pattern.MatchString(message) {
			return []string{code}
		}
	}
	return nil
}
