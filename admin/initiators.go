package admin

import (
	"net/netip"
	"strings"

	"pstorage/meta/discovery"
)

// initiatorLine begins the line of /etc/iscsi/initiatorname.iscsi, which people copy as a whole.
const initiatorLine = "initiatorname="

// initiatorKinds are the prefixes of initiators' names (RFC 7143, 4.2.7).
var initiatorKinds = []string{"iqn.", "eui.", "naa."}

// parseInitiators parses the names of initiators, one or more in each text. No name, or a wildcard
// alone, stands for all initiators. It refuses a name that no initiator can have, since a list with
// only that name would admit nobody.
func parseInitiators(texts []string) (names []string, err error) {
	all := false
	for _, word := range discovery.Entries(strings.Join(texts, "\n")) {
		if len(word) >= len(initiatorLine) && strings.EqualFold(word[:len(initiatorLine)], initiatorLine) {
			word = word[len(initiatorLine):]
		}
		if word = strings.Trim(word, `"'`); word == "" {
			continue
		}
		if word == "*" || strings.EqualFold(word, "all") {
			all = true
			continue
		}
		if err := checkInitiator(word); err != nil {
			return nil, err
		}
		names = append(names, word)
	}
	if all && len(names) > 0 {
		return nil, Errorf(Invalid, "the wildcard * cannot be combined with initiator names")
	}
	return names, nil
}

func checkInitiator(name string) error {
	const right = "use its iSCSI name, iqn.... (Linux: /etc/iscsi/initiatorname.iscsi; Windows: iscsicli; ESXi: esxcli iscsi adapter list)"
	if _, err := netip.ParseAddr(strings.Trim(name, "[]")); err == nil {
		return Errorf(Invalid, "initiator %s: initiators cannot be selected by address; %s", name, right)
	}
	if _, err := netip.ParsePrefix(name); err == nil {
		return Errorf(Invalid, "initiator %s: initiators cannot be selected by network; %s", name, right)
	}
	if strings.ContainsAny(name, "*?") {
		return Errorf(Invalid, "initiator %s: patterns are not supported; list each initiator, or use * alone to allow all", name)
	}
	for _, kind := range initiatorKinds {
		if len(name) > len(kind) && strings.EqualFold(name[:len(kind)], kind) {
			return nil
		}
	}
	return Errorf(Invalid, "initiator %s: the name is not valid; %s", name, right)
}
