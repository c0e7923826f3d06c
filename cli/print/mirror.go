package print

import (
	"cmp"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"pstorage/admin/size"
	"pstorage/admin/views"
	"pstorage/internal/english"
)

func secondsText(n int64) string { return english.Duration(time.Duration(n) * time.Second) }

func lagText(m views.Mirror) string {
	if m.Lag == nil {
		return "-"
	}
	return secondsText(*m.Lag)
}

func mirrorStateText(m views.Mirror) string {
	if m.Total > 0 && m.Done < m.Total {
		return fmt.Sprintf("%s (%.0f%%)", m.State, 100*float64(m.Done)/float64(m.Total))
	}
	return m.State
}

// MirrorTable writes the output of mirror status for all mirrors.
func MirrorTable(w io.Writer, list []views.Mirror) error {
	header := []string{"NAME", "PEER", "ROLE", "STATE", ">LAG", ">INTERVAL", ">VOLUMES", ">SENT", ">RECEIVED"}
	return List(w, header, list, func(m views.Mirror) []string {
		return []string{m.Name, m.Peer, m.Role, mirrorStateText(m), lagText(m), secondsText(m.Interval), strconv.Itoa(len(m.Volumes)),
			size.Format(m.SentBytes), size.Format(m.ReceivedBytes)}
	})
}

// Mirror writes the details of one mirror.
func Mirror(w io.Writer, m views.Mirror) error {
	limit, snapshot := "none", ""
	if m.BandwidthLimit > 0 {
		limit = size.Format(m.BandwidthLimit) + "/s"
	}
	if m.Snapshot != "" {
		snapshot = m.Snapshot + ", taken " + utcText(m.LastSync) + " UTC"
	}
	var text strings.Builder
	lines := [][2]string{{"mirror", m.Name}, {"peer", m.Peer}, {"role", m.Role}, {"state", mirrorStateText(m)}, {"error", m.Error}}
	for _, warning := range m.Warnings {
		lines = append(lines, [2]string{"warning", warning})
	}
	for _, line := range append(lines, [][2]string{{"follows", strings.Join(m.Followed, ", ")},
		{"volumes", strings.Join(m.Volumes, ", ")}, {"interval", secondsText(m.Interval)}, {"bandwidth limit", limit}, {"lag", lagText(m)},
		{"snapshot", snapshot}, {"sending host", m.Host}, {"sent", size.Format(m.SentBytes)}, {"received", size.Format(m.ReceivedBytes)}}...) {
		if line[1] != "" {
			fmt.Fprintf(&text, "%-17s%s\n", line[0]+":", views.Printable(line[1]))
		}
	}
	_, err := io.WriteString(w, text.String())
	return err
}

// MirrorPeerTable writes the output of mirror peers.
func MirrorPeerTable(w io.Writer, list []views.MirrorPeer) error {
	return List(w, []string{"NAME", "STATE", "ADDRESSES", "LISTEN", "DIRECTORY"}, OneLine(list), func(p views.MirrorPeer) []string {
		return []string{p.Name, p.State, cmp.Or(strings.Join(p.Addresses, ","), "-"), strings.Join(p.Listen, ","), cmp.Or(p.Directory, "-")}
	})
}
