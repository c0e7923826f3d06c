// Package nvmeterms puts texts about a subsystem into the terms of NVMe. Subsystems share their
// code with iSCSI targets, so messages are written for those, and reworded where they are shown.
package nvmeterms

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"

	"pstorage/internal/english"
	"pstorage/internal/nqn"
)

// terms has the replacement of each phrase. A phrase may also appear with a capital.
var terms = map[string]string{
	"target": "subsystem", "targets": "subsystems", "iSCSI target": "NVMe subsystem", "iSCSI targets": "NVMe subsystems",
	"LUN": "namespace", "LUNs": "namespaces",
	"initiator": "host", "initiators": "hosts", "an initiator": "a host",
	"IQN": "NQN", "IQN or NQN": "NQN", "IQNs or NQNs": "NQNs",
	"CHAP": "DH-HMAC-CHAP", "its sessions": "its controllers",
	"only standby paths": "only inaccessible paths",

	"log in": "connect", "logged in": "connected", "log it in": "connect it", "login commands": "commands to connect",
	"log out": "disconnect", "log it out": "disconnect it", "log them out": "disconnect them",
	"log the initiators out": "disconnect the hosts", "log it out and in again": "reconnect it", "log in again": "reconnect",
}

// beforeNames are the words after which a term is a name that a user has chosen.
var beforeNames = []string{"account", "directory", "group", "host", "node", "snapshot", "volume"}

var (
	phrase  = phrasePattern()
	command = regexp.MustCompile(`(^|[ "(])(?:pstorage[ -])?iscsi ([a-z])`)
	name    = regexp.MustCompile(`\bnqn\.[0-9]{4}-`)
)

// phrasePattern prefers the longest phrase.
func phrasePattern() *regexp.Regexp {
	all := slices.SortedFunc(maps.Keys(terms), func(a, b string) int { return cmp.Or(len(b)-len(a), cmp.Compare(a, b)) })
	for i, p := range all {
		all[i] = p + "|" + english.Capital(p)
	}
	return regexp.MustCompile(`\b(?:` + strings.Join(all, "|") + `)\b`)
}

// Reword gives a text about a subsystem the words and commands of NVMe. Names stay as they are.
func Reword(text string) string {
	var out strings.Builder
	done := 0
	for _, at := range phrase.FindAllStringIndex(text, -1) {
		before, found, after := text[:at[0]], text[at[0]:at[1]], text[at[1]:]
		if isName(before, after) {
			continue
		}
		out.WriteString(text[done:at[0]])
		out.WriteString(replacement(found, beginsSentence(before, after)))
		done = at[1]
	}
	out.WriteString(text[done:])
	text = command.ReplaceAllString(out.String(), "${1}pstorage nvme $2")
	return strings.ReplaceAll(text, " nvme lun-", " nvme ns-")
}

// isName reports whether the phrase between two texts is a name, or part of a name, path or flag.
func isName(before, after string) bool {
	head := before[strings.LastIndexAny(before, " \n(\"`")+1:]
	tail, _, _ := strings.Cut(strings.ReplaceAll(after, "\n", " "), " ")
	if head != "" || strings.Trim(strings.TrimPrefix(tail, "'s"), ".,:;?)\"`") != "" {
		return true
	}
	words := strings.Fields(before)
	return len(words) > 0 && slices.Contains(beforeNames, strings.ToLower(words[len(words)-1]))
}

// beginsSentence tells the first word of a sentence from that of an error, which has no period.
func beginsSentence(before, after string) bool {
	if before == "" {
		return strings.ContainsAny(after[max(0, len(after)-1):], ".?:")
	}
	return strings.HasSuffix(before, ". ") || strings.HasSuffix(before, "? ") || strings.HasSuffix(before, "\n")
}

func replacement(found string, beginsSentence bool) string {
	word, isExact := terms[found]
	if !isExact {
		return english.Capital(terms[strings.ToLower(found[:1])+found[1:]])
	}
	if beginsSentence && strings.HasPrefix(found, "LUN") {
		return english.Capital(word)
	}
	return word
}

// For rewords a text about a target if that is a subsystem.
func For(target, text string) string {
	if nqn.Is(target) {
		return Reword(text)
	}
	return text
}

// Label is For for a heading or a label, which begins with a capital.
func Label(target, text string) string {
	if nqn.Is(target) {
		return english.Capital(Reword(text))
	}
	return text
}

// Message rewords a text that has an NQN, unless it is also about iSCSI.
func Message(text string) string {
	if !name.MatchString(text) || strings.Contains(text, "iqn.") || strings.Contains(text, "iSCSI") {
		return text
	}
	return Reword(text)
}

// Error rewords an error about a subsystem, and keeps its causes.
func Error(err error) error {
	if err == nil {
		return nil
	}
	return reworded{err}
}

type reworded struct{ cause error }

func (e reworded) Error() string { return Reword(e.cause.Error()) }
func (e reworded) Unwrap() error { return e.cause }
