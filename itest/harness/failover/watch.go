package failover

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// queryInterval is the pause between two questions. Two hosts that have the address at the same
	// time for longer than that are seen.
	queryInterval = 5 * time.Millisecond
	// latest is how long the last answers may take.
	latest = 200 * time.Millisecond

	etherARP    = 0x0806
	arpReply    = 2
	frameLength = 42
)

// Watch asks all the time, in the initiators' network, who has the target's address. Each question
// has a number, which comes back in the answer: so it is known when two hosts answer the same one.
//
//	 0  FF FF FF FF FF FF    to all           12  08 06    ARP
//	14  00 01 08 00 06 04    Ethernet, IPv4   20  00 01    request
//	22  02 00, number        the asker's MAC address, which exists nowhere
//	28  0.0.0.0              its IP address: it claims none, so nobody notes it
//	32  0                    38  the address
type Watch struct {
	fd      int
	stop    chan struct{}
	ended   chan struct{}
	answers map[uint32]map[string]bool // to each question: MAC addresses
	err     error
}

// WatchAddress starts a watch.
func (l *Lab) WatchAddress() (*Watch, error) {
	w := &Watch{fd: -1, stop: make(chan struct{}), ended: make(chan struct{}), answers: map[uint32]map[string]bool{}}
	var card *net.Interface
	err := l.connect(func() (err error) {
		if card, err = net.InterfaceByName(frontCard); err != nil {
			return err
		}
		const protocol = etherARP&0xff<<8 | etherARP>>8 // in network order
		if w.fd, err = unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, protocol); err != nil {
			return err
		}
		timeout := unix.NsecToTimeval(queryInterval.Nanoseconds())
		return errors.Join(unix.Bind(w.fd, &unix.SockaddrLinklayer{Protocol: protocol, Ifindex: card.Index}),
			unix.SetsockoptTimeval(w.fd, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &timeout))
	})
	if err != nil {
		if w.fd >= 0 {
			err = errors.Join(err, unix.Close(w.fd))
		}
		return nil, fmt.Errorf("watch %s: %w", Address, err)
	}
	go w.run(card.HardwareAddr)
	return w, nil
}

// run asks until Stop, and reads answers between the questions.
func (w *Watch) run(mac net.HardwareAddr) {
	defer close(w.ended)
	frame := make([]byte, 2048)
	last := time.Time{}
	end := time.Time{}
	for number := uint32(0); end.IsZero() || time.Now().Before(end); {
		select {
		case <-w.stop:
			if end.IsZero() {
				end = time.Now().Add(latest)
			}
		default:
		}
		if now := time.Now(); end.IsZero() && now.Sub(last) >= queryInterval {
			last = now
			number++
			if _, err := unix.Write(w.fd, question(mac, number)); err != nil && w.err == nil {
				w.err = fmt.Errorf("ask for %s: %w", Address, err)
			}
		}
		if n, _, err := unix.Recvfrom(w.fd, frame, 0); err == nil {
			w.hear(frame[:n])
		}
	}
}

func question(mac net.HardwareAddr, number uint32) []byte {
	frame := append(bytes.Repeat([]byte{0xff}, 6), mac...)
	frame = append(frame, etherARP>>8, etherARP&0xff, 0, 1, 8, 0, 6, 4, 0, 1, 2, 0)
	frame = binary.BigEndian.AppendUint32(frame, number)
	frame = append(frame, make([]byte, 10)...)
	return append(frame, netip.MustParseAddr(Address).AsSlice()...)
}

// hear notes an answer. Other frames are of no interest.
func (w *Watch) hear(frame []byte) {
	if len(frame) < frameLength || frame[21] != arpReply || frame[32] != 2 || frame[33] != 0 {
		return
	}
	if ip, _ := netip.AddrFromSlice(frame[28:32]); ip.String() != Address {
		return
	}
	number := binary.BigEndian.Uint32(frame[34:])
	if w.answers[number] == nil {
		w.answers[number] = map[string]bool{}
	}
	w.answers[number][net.HardwareAddr(frame[22:28]).String()] = true
}

// Stop ends the watch. It returns how many questions were answered, and an error if two hosts have
// answered the same one.
func (w *Watch) Stop() (answered int, err error) {
	close(w.stop)
	<-w.ended
	err = errors.Join(w.err, unix.Close(w.fd))
	for _, number := range slices.Sorted(maps.Keys(w.answers)) {
		if all := w.answers[number]; len(all) > 1 {
			return len(w.answers), errors.Join(err, fmt.Errorf("hosts %s have %s at the same time",
				strings.Join(slices.Sorted(maps.Keys(all)), " and "), Address))
		}
	}
	if len(w.answers) == 0 {
		err = errors.Join(err, fmt.Errorf("nobody has ever had %s", Address))
	}
	return len(w.answers), err
}
