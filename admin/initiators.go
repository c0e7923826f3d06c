package admin

import (
	"net/netip"
	"slices"
	"strings"

	"pstorage/internal/nqn"
	"pstorage/meta/discovery"
	"pstorage/target/iscsi"
)

// initiatorLine begins the line of /etc/iscsi/initiatorname.iscsi, which people copy as a whole.
const initiatorLine = "initiatorname="

// initiatorKinds are the prefixes of initiators' names (RFC 7143, 4.2.7), and of NVMe hosts.
var initiatorKinds = []string{"iqn.", "eui.", "naa.", "nqn."}

// parseInitiators parses the names of initiators, one or more in each text. No name, or a wildcard
// alone, stands for all initiators, and iscsi.NoInitiator alone for none. It refuses any other name
// that no initiator can have, which is probably a mistake.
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
		if strings.EqualFold(word, iscsi.NoInitiator) {
			word = iscsi.NoInitiator
		} else if err := checkInitiator(word); err != nil {
			return nil, err
		}
		names = append(names, word)
	}
	if all && len(names) > 0 {
		return nil, Errorf(Invalid, "the wildcard * cannot be combined with initiator names")
	}
	if len(names) > 1 && slices.Contains(names, iscsi.NoInitiator) {
		return nil, Errorf(Invalid, "%q cannot be combined with initiator names", iscsi.NoInitiator)
	}
	return names, nil
}

// parseNamedInitiators is parseInitiators without the words for all initiators and for none.
func parseNamedInitiators(texts []string) ([]string, error) {
	names, err := parseInitiators(texts)
	if err == nil && len(texts) > 0 && (len(names) == 0 || names[0] == iscsi.NoInitiator) {
		return nil, Errorf(Invalid, "specify the name of each initiator to add or remove")
	}
	return names, err
}

// InitiatorNames parses a list that must name each initiator, and returns the names as the cluster
// stores them: sorted, and in lower case.
func InitiatorNames(text string) ([]string, error) {
	names, err := parseInitiators([]string{strings.ToLower(text)})
	if err == nil && (len(names) == 0 || names[0] == iscsi.NoInitiator) {
		return nil, Errorf(Invalid, "specify the name of each initiator, such as iqn.1993-08.org.debian:01:host1")
	}
	slices.Sort(names)
	return slices.Compact(names), err
}

// checkProtocol refuses initiators that cannot connect to a target, because their names are those
// of the other protocol.
func checkProtocol(target string, initiators []string) error {
	for _, name := range initiators {
		switch isHost := strings.HasPrefix(strings.ToLower(name), "nqn."); {
		case name == iscsi.NoInitiator, isHost == nqn.Is(target):
		case isHost:
			return Errorf(Invalid, "%s is the name of an NVMe host, but %s is an iSCSI target; use the initiator's iSCSI name", name, target)
		default:
			return Errorf(Invalid, "%s is an iSCSI name, but %s is an NVMe subsystem; use the host's NQN (Linux: /etc/nvme/hostnqn)", name, target)
		}
	}
	return nil
}

func checkInitiator(name string) error {
	const right = "use its iSCSI name, iqn.... (Linux: /etc/iscsi/initiatorname.iscsi; Windows: iscsicli; ESXi: esxcli iscsi adapter list), " +
		"or for NVMe its NQN (/etc/nvme/hostnqn)"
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
