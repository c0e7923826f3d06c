package fsm

import (
	"fmt"
	"net/netip"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"

	"pstorage/internal/nqn"
)

// TargetPrefix is put before target names that are no full iSCSI names.
const TargetPrefix = "iqn.2014-04.com.pstorage:"

// lunFolder has the volumes of LUNs. Part of the format.
const lunFolder = "/iscsi"

// maxTargetName bounds iSCSI names (RFC 7143, 4.2.7.1).
const maxTargetName = 223

// The three kinds of iSCSI names (RFC 7143, 4.2.7): a date and a reversed domain name, followed by
// any text of the domain's owner; EUI-64; NAA.
var (
	iqnName = regexp.MustCompile(`^iqn\.[0-9]{4}-(0[1-9]|1[0-2])\.[a-z0-9]([a-z0-9.-]*[a-z0-9])?(:[a-z0-9.:-]+)?$`)
	euiName = regexp.MustCompile(`^eui\.[0-9a-f]{16}$`)
	naaName = regexp.MustCompile(`^naa\.([0-9a-f]{16}|[0-9a-f]{32})$`)
)

// TargetName returns a target's name in its stored form. It puts TargetPrefix before a name that is
// neither an NQN nor of one of the three kinds.
func TargetName(name string) (string, error) {
	full := strings.ToLower(name)
	if nqn.Is(full) {
		if len(full) > maxTargetName || !iqnName.MatchString("i"+full[1:]) || strings.HasPrefix(full, nqn.Reserved) {
			return "", fmt.Errorf("subsystem name %q: use letters, digits, dots, hyphens and colons, for an NQN of at most %d bytes "+
				"that does not begin with %s: %w", shorten(name), maxTargetName, nqn.Reserved, ErrInvalid)
		}
		return full, nil
	}
	if !strings.HasPrefix(full, "iqn.") && !strings.HasPrefix(full, "eui.") && !strings.HasPrefix(full, "naa.") {
		full = TargetPrefix + full
	}
	if len(full) > maxTargetName || !iqnName.MatchString(full) && !euiName.MatchString(full) && !naaName.MatchString(full) {
		return "", fmt.Errorf("target name %q: use letters, digits, dots, hyphens and colons, which are appended to %s, or a "+
			"full iqn., eui. or naa. name of at most %d bytes: %w",
			shorten(name), TargetPrefix, maxTargetName, ErrInvalid)
	}
	return full, nil
}

// initiatorName returns an initiator's name in its stored form. Other software chooses these names,
// so it checks little.
func initiatorName(name string) (string, error) {
	name = strings.ToLower(name)
	bad := name == "" || len(name) > maxTargetName || !utf8.ValidString(name)
	for _, r := range name {
		bad = bad || r <= ' ' || r == 0x7f || r == ','
	}
	if bad {
		return "", fmt.Errorf("initiator name %q: %w", shorten(name), ErrInvalid)
	}
	return name, nil
}

// portalAddress returns an address in its stored form, IP or IP:PORT, and its IP alone.
func portalAddress(address string) (kept string, ip netip.Addr, err error) {
	text, port := address, uint64(0)
	if p, parseErr := netip.ParseAddrPort(address); parseErr == nil {
		text, port = p.Addr().String(), uint64(p.Port())
		if port == 0 {
			err = fmt.Errorf("port 0")
		}
	}
	if err == nil {
		ip, err = netip.ParseAddr(text)
	}
	ip = ip.Unmap()
	if err != nil || ip.Zone() != "" || ip.IsUnspecified() || ip.IsMulticast() {
		return "", ip, fmt.Errorf("portal %q: must be a unicast address in the form IP or IP:PORT: %w", shorten(address), ErrInvalid)
	}
	if port == 0 {
		return ip.String(), ip, nil
	}
	return netip.AddrPortFrom(ip, uint16(port)).String(), ip, nil
}

// volumePath returns the path of a LUN's volume.
func volumePath(target string, number uint32) string {
	return targetFolder(target) + "/" + strconv.FormatUint(uint64(number), 10)
}

// targetFolder returns the folder of a target's volumes: the name without TargetPrefix, or the
// whole name if it has another prefix. Colons become underscores, which iSCSI names do not have.
func targetFolder(target string) string {
	name := strings.ReplaceAll(strings.TrimPrefix(target, TargetPrefix), ":", "_")
	if strings.Trim(name, ".") == "" {
		name = "_" + name
	}
	return lunFolder + "/" + name
}
