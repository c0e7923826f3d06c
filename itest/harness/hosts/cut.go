package hosts

import (
	"github.com/vishvananda/netlink"

	"errors"
	"fmt"
)

// Way is the direction in which a host's frames are lost.
type Way int

// The ways to cut a host off.
const (
	Both Way = iota
	In       // frames to the host
	Out      // frames from the host
)

func (w Way) String() string { return [...]string{"both ways", "inward", "outward"}[w] }

// Cut drops frames between the host and all others on the first switch, until Heal.
func (h *Host) Cut(w Way) error { return h.net.cut(h.port(), w) }

// cut drops the frames that leave or reach a switch by a port.
func (n *Net) cut(port string, w Way) error {
	var errs []error
	if w != Out {
		errs = append(errs, n.hub.run("nft", fmt.Sprintf("add rule bridge cut c oifname %s drop", port)))
	}
	if w != In {
		errs = append(errs, n.hub.run("nft", fmt.Sprintf("add rule bridge cut c iifname %s drop", port)))
	}
	return errors.Join(errs...)
}

// Part drops frames between two hosts, until Heal.
func (h *Host) Part(other *Host) error {
	return errors.Join(h.Mute(other), other.Mute(h))
}

// Mute drops all frames from the host to another, until Heal.
func (h *Host) Mute(other *Host) error {
	return h.net.hub.run("nft", fmt.Sprintf("add rule bridge cut c iifname %s oifname %s drop", h.port(), other.port()))
}

// Shut drops what others send to a TCP port of the host, until Heal.
func (h *Host) Shut(port string) error {
	return h.net.hub.run("nft", fmt.Sprintf("add rule bridge cut c oifname %s tcp dport %s drop", h.port(), port))
}

// Reset answers every TCP segment from other hosts with a reset, until accept is called. A firewall
// that has lost its state does so.
func (h *Host) Reset() (accept func() error, err error) {
	err = h.run("nft", "add table inet resets; add chain inet resets c { type filter hook input priority 0; }; "+
		"add rule inet resets c iifname eth0 meta l4proto tcp reject with tcp reset")
	return func() error { return h.run("nft", "delete table inet resets") }, err
}

// Sent returns the number of bytes that the host has sent to the first switch, with all headers.
func (h *Host) Sent() (bytes int64, err error) {
	err = h.Do(func() error {
		card, err := netlink.LinkByName("eth0")
		if err == nil {
			bytes = int64(card.Attrs().Statistics.TxBytes)
		}
		return err
	})
	return bytes, err
}

// Heal ends all cuts.
func (n *Net) Heal() error { return n.hub.run("nft", "flush chain bridge cut c") }

// Slow limits the rate at which the host sends and receives, in tc's notation ("1mbit"). Fast ends
// it.
func (h *Host) Slow(rate string) error {
	tbf := []string{"root", "tbf", "rate", rate, "burst", "64kb", "latency", "500ms"}
	return errors.Join(
		h.net.hub.run(append([]string{"tc", "qdisc", "replace", "dev", h.port()}, tbf...)...),
		h.run(append([]string{"tc", "qdisc", "replace", "dev", "eth0"}, tbf...)...),
	)
}

// Fast ends Slow.
func (h *Host) Fast() error {
	return errors.Join(
		h.net.hub.run("tc", "qdisc", "del", "dev", h.port(), "root"),
		h.run("tc", "qdisc", "del", "dev", "eth0", "root"),
	)
}

// Narrow drops frames from and to the host that are larger than this, until Heal. A switch does so
// if its limit is below that of its hosts.
func (h *Host) Narrow(bytes int) error {
	for _, sender := range h.net.hosts { // with segmentation offload, the bridge would see several frames as one
		if err := sender.run("ip", "link", "set", "eth0", "gso_max_segs", "1"); err != nil {
			return err
		}
	}
	return h.drop(fmt.Sprintf("meta length > %d", bytes))
}

// Lossy drops this percentage of all frames from and to the host, until Heal.
func (h *Host) Lossy(percent int) error {
	return h.drop(fmt.Sprintf("numgen random mod 100 < %d", percent))
}

// drop drops the frames that an nft expression matches, in both directions.
func (h *Host) drop(match string) error {
	return errors.Join(
		h.net.hub.run("nft", fmt.Sprintf("add rule bridge cut c oifname %s %s drop", h.port(), match)),
		h.net.hub.run("nft", fmt.Sprintf("add rule bridge cut c iifname %s %s drop", h.port(), match)),
	)
}
