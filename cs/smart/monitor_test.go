package smart

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"pstorage/meta/metapb"
)

// leader keeps the last report.
type leader struct {
	grpc.ClientConnInterface
	mu      sync.Mutex
	disks   map[string]*metapb.Disk
	monitor *Monitor
}

func (l *leader) Invoke(_ context.Context, _ string, in, _ any, _ ...grpc.CallOption) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.disks = map[string]*metapb.Disk{}
	for _, d := range in.(*metapb.ReportDisksRequest).Disks {
		l.disks[d.Name] = d
	}
	return nil
}

// after lets time pass, and returns what was reported last of a disk.
func (l *leader) after(d time.Duration, name string) *metapb.Disk {
	time.Sleep(d)
	synctest.Wait()
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.disks[name]
}

// answers makes the host's smartctl print a text.
func (h host) answers(text string) { h.write("smartctl", "#!/bin/sh\necho '"+text+"'\nexit 64\n") }

// watch runs a monitor of a write journal on md0, until the test ends.
func (h host) watch(c Config) *leader {
	if c.Logger = slog.New(slog.DiscardHandler); c.Program == "" {
		c.Program = h.path("smartctl")
	}
	m, l := New(c), &leader{}
	m.system, l.monitor = h.system, m
	m.add(directory{use: &metapb.DiskUse{Kind: string(Journal), Server: 1025}, devices: []string{h.path("sys/block/md0")}})
	m.ReportTo(l)
	go m.Run(h.t.Context())
	return l
}

var (
	sound = report(passed + `"serial_number": "S1"`)
	dying = report(passed + `"serial_number": "S1", "scsi_grown_defect_list": 8`)
)

func TestADiskThatBeginsToDieIsReportedWithinTenMinutes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := layered(t)
		h.answers(sound)
		l := h.watch(Config{})
		d := l.after(0, "sda")
		if d.GetSmart().GetState() != metapb.Smart_OK || d.Serial != "S1" || d.Model != "Model of sda" || d.Capacity != 1<<20 || d.Uses[0].Server != 1025 {
			t.Fatalf("at the start: %v", d)
		}
		h.answers(dying)
		if d := l.after(CheckEvery-time.Minute, "sda"); d.Smart.State != metapb.Smart_OK {
			t.Errorf("checked too early: %v", d)
		}
		if d := l.after(time.Minute, "nvme0n1"); d.Smart.State != metapb.Smart_WARN {
			t.Errorf("not checked again: %v", d)
		}
	})
}

func TestOnlyACheckOrAnotherDiskEndsAWarning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := layered(t)
		h.answers(dying)
		l := h.watch(Config{})
		l.after(0, "sda")
		h.must(os.Remove(h.path("smartctl")))
		if d := l.after(CheckEvery, "sda"); d.Smart.State != metapb.Smart_WARN || d.Smart.Error == "" || d.Serial != "S1" {
			t.Errorf("without smartctl: %v", d)
		}
		h.answers(sound)
		h.write("sys/block/sda/diskseq", "27\n")
		if d := l.after(reportInterval, "sda"); d.Smart.GetState() != metapb.Smart_OK || d.Smart.Error != "" {
			t.Errorf("replaced: %v", d)
		}
	})
}

func TestAHealthyDiskThatStopsAnsweringBecomesUnknown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := layered(t)
		h.answers(sound)
		l := h.watch(Config{})
		l.after(0, "sda")
		h.answers(`{"smartctl": {"version": [7, 3], "messages": [{"string": "Input/output error"}]}}`)
		if d := l.after(CheckEvery, "sda"); d.Smart.State != metapb.Smart_UNKNOWN || d.Smart.Error == "" || d.Serial != "S1" {
			t.Error(d)
		}
	})
}

func TestUnusedDisksAreWatchedByTheDaemonThatHasTheHost(t *testing.T) {
	for _, whole := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			l := layered(t).watch(Config{Program: Off, WholeHost: func() bool { return whole }})
			d := l.after(0, "sdb")
			if (d != nil) != whole || whole && (len(d.Uses) > 0 || !d.Smart.Off) {
				t.Errorf("the whole host: %t; %v", whole, d)
			}
		})
	}
}

func TestASmartctlThatHangsIsGivenUpAndNotStartedTwice(t *testing.T) {
	h := newHost(t)
	h.write("smartctl", "#!/bin/sh\ncommand -p sleep 1000\n")
	s := New(Config{Program: h.path("smartctl")}).smartctl
	s.patience = 50 * time.Millisecond
	if _, err := s.ask(t.Context(), "sda"); !errors.Is(err, errHangs) {
		t.Fatal(err)
	}
	<-s.running["sda"] // the script and its child are killed

	h.answers(sound)
	s.patience, s.running["sda"] = patience, make(chan struct{}) // as a process that waits for its disk
	if _, err := s.ask(t.Context(), "sda"); !errors.Is(err, errHangs) {
		t.Errorf("a second process for the disk: %v", err)
	}
	if _, err := s.ask(t.Context(), "sdb"); err != nil {
		t.Errorf("another disk: %v", err)
	}
}

func TestEndlessOutputOfSmartctlIsCutOff(t *testing.T) {
	h := newHost(t)
	h.write("smartctl", "#!/bin/sh\ncommand -p yes\n")
	if _, err := New(Config{Program: h.path("smartctl")}).check(t.Context(), "sda"); !errors.Is(err, errNoJSON) {
		t.Error(err)
	}
}

func TestChecksThatCannotRunAreAFailureUntilTheyCan(t *testing.T) {
	for answer, broken := range map[string]bool{
		"unknown option": true,
		`{"smartctl": {"version": [7, 3], "messages": [{"string": "open device: /dev/sda failed: Permission denied"}]}}`: true,
		`{"smartctl": {"version": [7, 3], "messages": [{"string": "Device is in STANDBY mode"}]}}`:                       false,
		`{"smartctl": {"version": [7, 3]}}`: false,
	} {
		synctest.Test(t, func(t *testing.T) {
			h := layered(t)
			h.answers(answer)
			l := h.watch(Config{})
			if l.after(0, "sda"); (l.monitor.Failure() != nil) != broken {
				t.Errorf("%s: %v", answer, l.monitor.Failure())
			}
			h.answers(sound)
			if l.after(time.Minute, "sda"); l.monitor.Failure() != nil {
				t.Errorf("%s, then repaired: %v", answer, l.monitor.Failure())
			}
		})
	}
	if !isBroken("sda", errMissing) || isBroken("vda", errMissing) || isBroken("sda", errOff) {
		t.Error("only a physical disk needs smartctl, unless checks are disabled")
	}
}
