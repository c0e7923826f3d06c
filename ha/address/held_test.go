package address

import (
	"bytes"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// fakeKernel is a kernel with one interface. It removes addresses when their time is over.
type fakeKernel struct {
	mu        sync.Mutex
	t         *testing.T
	card      Link
	until     time.Time // when the address goes away; zero: it is not there
	hang      time.Duration
	sent      []time.Duration // when announcements were sent
	frames    [][]byte
	began     time.Time
	setErr    error
	removeErr error
}

// do changes the kernel while an address is held.
func (k *fakeKernel) do(f func()) {
	k.mu.Lock()
	defer k.mu.Unlock()
	f()
}

func (k *fakeKernel) has() (is bool) {
	k.do(func() { is = time.Now().Before(k.until) })
	return is
}

func (k *fakeKernel) Link(index int) (card Link, err error) {
	k.do(func() { card = k.card })
	if index != card.Index {
		return Link{}, ErrNoInterface
	}
	return card, nil
}

func (k *fakeKernel) Set(_ int, _ netip.Addr, _ netip.Prefix, seconds int) error {
	var hang time.Duration
	k.do(func() { hang = k.hang })
	time.Sleep(hang)
	k.mu.Lock()
	defer k.mu.Unlock()
	if seconds <= 0 {
		k.t.Error("an address without an end")
	}
	if k.setErr == nil {
		k.until = time.Now().Add(time.Duration(seconds) * time.Second)
	}
	return k.setErr
}

func (k *fakeKernel) Unset(int, netip.Addr, netip.Prefix) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.until = time.Time{}
	return k.removeErr
}

func (k *fakeKernel) Send(_ int, frame []byte) error {
	if !k.has() {
		k.t.Error("an address is announced that the interface does not have")
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if at := time.Since(k.began); len(k.sent) == 0 || k.sent[len(k.sent)-1] != at {
		k.sent = append(k.sent, at)
	}
	k.frames = append(k.frames, frame)
	return nil
}

// right is a right to an address that ends.
type right struct{ until time.Time }

func (r *right) left() time.Duration { return time.Until(r.until) }

func fakeHeld(k *fakeKernel, ip netip.Addr, left func() time.Duration) *Held {
	k.began = time.Now()
	return newHeld(Config{Kernel: k, IP: ip, Left: left, Logger: slog.New(slog.DiscardHandler)})
}

// holdFor holds an address on a fake interface for some time.
func holdFor(t *testing.T, ip netip.Addr, d time.Duration, meanwhile func(*fakeKernel, *Held)) *fakeKernel {
	k := &fakeKernel{t: t, card: Link{MAC: testMAC, Up: true}}
	r := &right{time.Now().Add(d)}
	h := fakeHeld(k, ip, r.left)
	if err := h.hold(); err != nil {
		t.Fatal(err)
	}
	meanwhile(k, h)
	if err := h.Release(); err != nil {
		t.Fatal(err)
	}
	if k.has() {
		t.Error("the address is still there")
	}
	return k
}

func seconds(all ...int) (out []time.Duration) {
	for _, s := range all {
		out = append(out, time.Duration(s)*time.Second)
	}
	return out
}

// TestAnAddressIsAnnouncedAsLongAsItIsHeld: hosts that were cut off when the address moved find it
// later (keepalived 166).
func TestAnAddressIsAnnouncedAsLongAsItIsHeld(t *testing.T) {
	for ip, want := range map[netip.Addr][]time.Duration{
		ip4: seconds(0, 1, 2, 7, 12, 17, 22, 27, 32, 37, 42, 47, 52, 57, 62, 92, 122),
		ip6: seconds(0, 1, 2, 32, 62, 92, 122),
	} {
		synctest.Test(t, func(t *testing.T) {
			k := holdFor(t, ip, time.Hour, func(*fakeKernel, *Held) { time.Sleep(125 * time.Second) })
			if !slices.Equal(k.sent, want) {
				t.Errorf("%s was announced after %v, want %v", ip, k.sent, want)
			}
		})
	}
}

// TestABondsPresentMACIsAnnounced: keepalived 1112.
func TestABondsPresentMACIsAnnounced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		next := net.HardwareAddr{2, 0, 0, 0, 0, 0xBB}
		k := holdFor(t, ip4, time.Hour, func(k *fakeKernel, _ *Held) {
			time.Sleep(10 * time.Second)
			synctest.Wait()
			k.do(func() { k.card.MAC, k.frames, k.sent = next, nil, nil })
			time.Sleep(1600 * time.Millisecond)
		})
		if !slices.Equal(k.sent, []time.Duration{10500 * time.Millisecond, 11500 * time.Millisecond}) {
			t.Errorf("announced after %v", k.sent)
		}
		for _, frame := range k.frames {
			if !bytes.Equal(frame[6:12], next) {
				t.Errorf("announced with %x", frame[6:12])
			}
		}
	})
}

func TestAnAddressIsAnnouncedAgainWhenTheLinkIsBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := holdFor(t, ip4, time.Hour, func(k *fakeKernel, _ *Held) {
			time.Sleep(20 * time.Second)
			synctest.Wait()
			k.do(func() { k.card.Up, k.sent = false, nil })
			time.Sleep(20 * time.Second)
			synctest.Wait()
			k.do(func() { k.card.Up = true })
			time.Sleep(time.Second)
		})
		if !slices.Equal(k.sent, []time.Duration{40500 * time.Millisecond}) {
			t.Errorf("announced after %v", k.sent)
		}
	})
}

func TestAnAddressEndsWithTheRightToIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := holdFor(t, ip4, 3200*time.Millisecond, func(k *fakeKernel, h *Held) {
			<-h.Done()
			if at := time.Since(k.began); at != 3200*time.Millisecond || k.has() {
				t.Errorf("given up after %v; still there: %v", at, k.has())
			}
		})
		if last := k.sent[len(k.sent)-1]; last > 3200*time.Millisecond {
			t.Errorf("announced %v after the beginning", last)
		}
	})
}

// TestTheKernelRemovesAnAddressThatNobodyRefreshes: whenever the process hangs, the address is gone
// before another host may have it.
func TestTheKernelRemovesAnAddressThatNobodyRefreshes(t *testing.T) {
	for left := time.Duration(0); left < 10*time.Second; left += 10 * time.Millisecond {
		given := time.Duration(lifetime(left)) * time.Second
		if given > 0 && given+kernelSlack > left+removedWithin || left >= MinRight && given == 0 {
			t.Fatalf("with a right for %v, the kernel gets it for %v", left, given)
		}
	}
}

// TestAProcessThatWasStoppedAnnouncesNothing: the process is stopped while it gives the address to
// the interface, and goes on long after it has lost the right to it.
func TestAProcessThatWasStoppedAnnouncesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := &fakeKernel{t: t, card: Link{MAC: testMAC, Up: true}, hang: time.Minute}
		r := &right{time.Now().Add(2 * time.Second)}
		err := fakeHeld(k, ip4, r.left).hold()
		if !errors.Is(err, ErrNoRight) || k.has() || len(k.sent) > 0 {
			t.Errorf("error: %v; still there: %v; announced: %v", err, k.has(), k.sent)
		}
	})
	synctest.Test(t, func(t *testing.T) {
		k := holdFor(t, ip4, 3*time.Second, func(k *fakeKernel, h *Held) {
			synctest.Wait()
			k.do(func() { k.hang, k.sent = time.Minute, nil })
			<-h.Done()
			if k.has() {
				t.Error("still there")
			}
		})
		if len(k.sent) > 0 {
			t.Errorf("announced after %v", k.sent)
		}
	})
}

func TestAnAddressIsDefendedAgainstAHostThatHasLostIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := holdFor(t, ip4, time.Hour, func(k *fakeKernel, h *Held) {
			time.Sleep(15100 * time.Millisecond)
			k.do(func() { k.sent = nil })
			h.claims <- claim{ip4, testMAC} // this host's own
			h.claims <- claim{ip4, noMAC}
			h.claims <- claim{ip4, noMAC} // too soon
			synctest.Wait()
		})
		if !slices.Equal(k.sent, []time.Duration{15100 * time.Millisecond}) {
			t.Errorf("announced after %v", k.sent)
		}
	})
}

func TestAnAddressThatCannotBeGivenOrRemovedIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broken := errors.New("broken")
		k := &fakeKernel{t: t, card: Link{MAC: testMAC, Up: true}, setErr: broken}
		r := &right{time.Now().Add(time.Hour)}
		if err := fakeHeld(k, ip4, r.left).hold(); !errors.Is(err, broken) {
			t.Errorf("given: %v", err)
		}
		k.setErr, k.removeErr = nil, broken
		h := fakeHeld(k, ip4, r.left)
		if err := h.hold(); err != nil {
			t.Fatal(err)
		}
		if err := h.Release(); !errors.Is(err, broken) {
			t.Errorf("removed: %v", err)
		}
	})
}

// TestAnAddressStaysWhileItsRightIsRenewed: whatever the phase of the renewals, the address is
// there all the time, and for over two seconds after the last one.
func TestAnAddressStaysWhileItsRightIsRenewed(t *testing.T) {
	for phase := time.Duration(0); phase < refreshInterval; phase += 35 * time.Millisecond {
		synctest.Test(t, func(t *testing.T) {
			k := &fakeKernel{t: t, card: Link{MAC: testMAC, Up: true}}
			began := time.Now().Add(-phase)
			last := began.Add(10 * time.Second)
			h := fakeHeld(k, ip4, func() time.Duration {
				renewed := min(time.Since(began).Truncate(500*time.Millisecond), last.Sub(began))
				return time.Until(began.Add(renewed + 3*time.Second))
			})
			if err := h.hold(); err != nil {
				t.Fatal(err)
			}
			for k.has() {
				time.Sleep(10 * time.Millisecond)
			}
			if stayed := time.Since(last); stayed < 2100*time.Millisecond || stayed+kernelSlack > 3*time.Second+removedWithin {
				t.Errorf("phase %v: it expires %v after the last renewal", phase, stayed)
			}
			<-h.Done()
		})
	}
}

func TestAnAddressFollowsAnInterfaceThatIsCreatedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := &fakeKernel{t: t, card: Link{MAC: testMAC, Up: true}}
		h := fakeHeld(k, ip4, forever)
		h.cfg.Locate = func() (index int, _ netip.Prefix, err error) {
			if k.do(func() { index = k.card.Index }); index < 0 {
				err = ErrNoSubnet
			}
			return index, netip.Prefix{}, err
		}
		if err := h.hold(); err != nil {
			t.Fatal(err)
		}
		defer h.Release()
		k.do(func() { k.card.Index, k.until = -1, time.Time{} })
		time.Sleep(20 * time.Second)
		if h.Err() == nil {
			t.Error("a missing interface is not reported")
		}
		k.do(func() { k.card.Index, k.sent = 7, nil })
		time.Sleep(time.Second)
		announced := false
		k.do(func() { announced = len(k.sent) > 0 })
		if !k.has() || !announced || h.Err() != nil {
			t.Errorf("held: %v; announced: %v; %v", k.has(), announced, h.Err())
		}
	})
}
