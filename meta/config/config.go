// Package config knows the cluster's parameters: names, defaults, and valid values.
//
// # DESIGN
//
// The state machine stores parameters as text. Parse turns them into Settings, in which every
// parameter has a value. A value that this version does not understand, as a newer one has written
// it, counts as the default. No goroutines, no locks.
package config

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/codes"

	"pstorage/internal/reason"
	"pstorage/meta/networks"
)

// Errors of Check.
var (
	ErrUnknown = reason.New(codes.InvalidArgument, "UNKNOWN_PARAMETER", "no such parameter")
	ErrValue   = reason.New(codes.InvalidArgument, "PARAMETER_VALUE", "invalid parameter value")
)

// Names of the parameters for the cluster's networks.
const (
	Back  = "net.back"
	Front = "net.front"
)

// Settings are the parameters' values.
type Settings struct {
	OfflineAfter        time.Duration     // mds.wd.offline_tout
	MaintenanceTimeout  time.Duration     // mds.wd.maintenance_tout; 0: no warning
	RequireEncryption   bool              // encryption.required
	MaxOffline          int               // mds.wd.max_offline_cs; 0: no limit
	MaxOfflineHosts     int               // mds.wd.max_offline_cs_hosts; 0: no limit
	FillMargin          int               // mds.alloc.fill_margin, percent
	Headroom            int               // mds.alloc.headroom, percent
	StrictFailureDomain bool              // mds.alloc.strict_failure_domain
	RecoveryStreams     int               // mds.wd.recovery_streams, per chunk server
	RecoveryRate        uint64            // mds.wd.recovery_rate, bytes per second and chunk server; 0: no limit
	RemoveGrace         time.Duration     // mds.wd.remove_grace
	TakeOverAfter       time.Duration     // mds.wd.takeover_tout
	VerifyChunks        int               // mds.wd.verify_chunks, per minute and chunk server; 0: none
	VerifyRate          uint64            // mds.wd.verify_rate, bytes per second and chunk server; 0: no limit
	Rebalance           bool              // mds.wd.rebalance
	RepackPercent       int               // mds.pack.repack_percent
	ManualRecovery      bool              // no parameter: the license lacks automatic recovery
	Networks            networks.Settings // net.back, net.front
	ServeMode           string            // ha.mode: which node takes over (package decide)
	ServeMoves          int               // ha.max_moves: after so many within ServePeriod, a failing resource is broken
	ServePeriod         time.Duration     // ha.moves_period
}

type parameter struct {
	name  string
	value string // default
	syntax
}

// syntax is how the value of a parameter is read.
type syntax struct {
	allowed Allowed
	set     func(*Settings, string) error
}

// Allowed describes the values of a parameter. It is zero for networks.
type Allowed struct {
	Min, Max int           // of a number
	Words    []string      // of a choice
	Period   time.Duration // the longest duration
}

// AllowedValues returns the values that a parameter takes; zero if there is no such parameter.
func AllowedValues(name string) Allowed {
	if i := slices.IndexFunc(parameters, func(p parameter) bool { return p.name == name }); i >= 0 {
		return parameters[i].allowed
	}
	return Allowed{}
}

var parameters = []parameter{
	{"encryption.required", "0", word(func(s *Settings, w string) { s.RequireEncryption = w == "1" || w == "on" }, "0", "1", "off", "on")},
	{"ha.max_moves", "3", number(1, 1000, func(s *Settings, n int) { s.ServeMoves = n })},
	{"ha.mode", "round-robin", word(func(s *Settings, w string) { s.ServeMode = w }, "round-robin", "spare", "least-loaded")},
	{"ha.moves_period", "10min", period(func(s *Settings, d time.Duration) { s.ServePeriod = d })},
	{"mds.alloc.fill_margin", "5", number(0, 50, func(s *Settings, n int) { s.FillMargin = n })},
	{"mds.alloc.headroom", "5", number(0, 50, func(s *Settings, n int) { s.Headroom = n })},
	{"mds.alloc.strict_failure_domain", "1", number(0, 1, func(s *Settings, n int) { s.StrictFailureDomain = n == 1 })},
	{"mds.wd.maintenance_tout", "4h", period(func(s *Settings, d time.Duration) { s.MaintenanceTimeout = d })},
	{"mds.pack.repack_percent", "25", number(0, 1000, func(s *Settings, n int) { s.RepackPercent = n })},
	{"mds.wd.max_offline_cs", "2", number(0, 100000, func(s *Settings, n int) { s.MaxOffline = n })},
	{"mds.wd.max_offline_cs_hosts", "2", number(0, 100000, func(s *Settings, n int) { s.MaxOfflineHosts = n })},
	{"mds.wd.offline_tout", "5min", period(func(s *Settings, d time.Duration) { s.OfflineAfter = d })},
	{"mds.wd.rebalance", "1", number(0, 1, func(s *Settings, n int) { s.Rebalance = n == 1 })},
	{"mds.wd.recovery_rate", "0", number(0, 1<<40, func(s *Settings, n int) { s.RecoveryRate = uint64(n) })},
	{"mds.wd.recovery_streams", "8", number(1, 256, func(s *Settings, n int) { s.RecoveryStreams = n })},
	{"mds.wd.remove_grace", "10min", period(func(s *Settings, d time.Duration) { s.RemoveGrace = d })},
	{"mds.wd.takeover_tout", "1h", period(func(s *Settings, d time.Duration) { s.TakeOverAfter = d })},
	{"mds.wd.verify_chunks", "2", number(0, 100000, func(s *Settings, n int) { s.VerifyChunks = n })},
	{"mds.wd.verify_rate", "33554432", number(0, 1<<40, func(s *Settings, n int) { s.VerifyRate = uint64(n) })},
	{Back, "", network(func(s *Settings, text string) (err error) {
		s.Networks.Back, err = networks.ParseBack(text)
		return err
	})},
	{Front, "", network(func(s *Settings, text string) (err error) {
		s.Networks.Front, err = networks.ParseFront(text)
		return err
	})},
}

func network(put func(*Settings, string) error) syntax {
	return syntax{Allowed{}, func(s *Settings, text string) error {
		if err := put(s, text); err != nil {
			return fmt.Errorf("%w: %w", err, ErrValue)
		}
		return nil
	}}
}

func number(least, limit int, put func(*Settings, int)) syntax {
	return syntax{Allowed{Min: least, Max: limit}, func(s *Settings, text string) error {
		n, err := strconv.Atoi(text)
		if err != nil || n < least || n > limit {
			return fmt.Errorf("%q must be a number from %d to %d: %w", text, least, limit, ErrValue)
		}
		put(s, n)
		return nil
	}}
}

func word(put func(*Settings, string), words ...string) syntax {
	return syntax{Allowed{Words: words}, func(s *Settings, text string) error {
		if !slices.Contains(words, text) {
			return fmt.Errorf("%q must be one of %s: %w", text, strings.Join(words, ", "), ErrValue)
		}
		put(s, text)
		return nil
	}}
}

// maxPeriod is the longest time that a parameter can be set to.
const maxPeriod = 366 * 24 * time.Hour

func period(put func(*Settings, time.Duration)) syntax {
	return syntax{Allowed{Period: maxPeriod}, func(s *Settings, text string) error {
		d, err := parsePeriod(text)
		if err != nil || d < 0 || d > maxPeriod {
			return fmt.Errorf("%q must be a duration such as 30s, 5min, 2h or 1d: %w", text, ErrValue)
		}
		put(s, d)
		return nil
	}}
}

// parsePeriod reads a number with a unit; seconds without one.
func parsePeriod(text string) (time.Duration, error) {
	digits := strings.TrimRight(text, "abcdefghijklmnopqrstuvwxyz ")
	n, err := strconv.ParseInt(digits, 10, 32)
	if err != nil {
		return 0, err
	}
	switch strings.TrimSpace(text[len(digits):]) {
	case "", "s", "sec":
		return time.Duration(n) * time.Second, nil
	case "ms":
		return time.Duration(n) * time.Millisecond, nil
	case "m", "min":
		return time.Duration(n) * time.Minute, nil
	case "h":
		return time.Duration(n) * time.Hour, nil
	case "d":
		return time.Duration(n) * 24 * time.Hour, nil
	}
	return 0, ErrValue
}

// Check tells whether a parameter may be set to a value; empty sets the default.
func Check(name, value string) error {
	for _, p := range parameters {
		if p.name != name {
			continue
		}
		if value == "" {
			return nil
		}
		if err := p.set(&Settings{}, value); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		return nil
	}
	return fmt.Errorf("%q: %w", name, ErrUnknown)
}

// Parse returns the settings for the parameters in set, and defaults for the others.
func Parse(set map[string]string) Settings {
	var s Settings
	for _, p := range parameters {
		if v, ok := set[p.name]; !ok || p.set(&s, v) != nil {
			_ = p.set(&s, p.value) // the default is valid: a test says so
		}
	}
	return s
}

// All returns every parameter's value, defaults where it has not been set.
func All(set map[string]string) map[string]string {
	out := map[string]string{}
	for _, p := range parameters {
		out[p.name] = p.value
		if v, ok := set[p.name]; ok {
			out[p.name] = v
		}
	}
	return out
}
