package retention_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"pstorage/backup/retention"
)

var now = time.Date(2026, time.March, 3, 12, 30, 0, 0, time.UTC) // a Tuesday

func kept(p retention.Policy, backups []retention.Backup) (left []retention.Backup) {
	expired := retention.Expired(p, backups, now)
	for i, b := range backups {
		if !slices.Contains(expired, i) {
			left = append(left, b)
		}
	}
	return left
}

func TestEachRuleKeepsTheLastBackupOfItsPeriods(t *testing.T) {
	var backups []retention.Backup // every half hour for 40 days
	for at := now.AddDate(0, 0, -40); !at.After(now); at = at.Add(30 * time.Minute) {
		backups = append(backups, retention.Backup{Sequence: uint64(len(backups)), Created: at.In(time.FixedZone("east", 5*3600))})
	}
	for p, want := range map[retention.Policy]string{
		{Last: 2}:              "[03-03 12:00 03-03 12:30]",
		{Hourly: 2}:            "[03-03 11:30 03-03 12:30]",
		{Daily: 3}:             "[03-01 23:30 03-02 23:30 03-03 12:30]",
		{Weekly: 3}:            "[02-22 23:30 03-01 23:30 03-03 12:30]",
		{Monthly: 9}:           "[01-31 23:30 02-28 23:30 03-03 12:30]",
		{Hourly: 2, Weekly: 2}: "[03-01 23:30 03-03 11:30 03-03 12:30]",

		{Hourly: 2, Delay: 15 * time.Minute}: "[03-03 12:00 03-03 12:30]",
		{Daily: 2, Delay: 2 * time.Hour}:     "[03-03 01:30 03-03 12:30]",
		{Monthly: 2, Delay: 2 * time.Hour}:   "[03-01 01:30 03-03 12:30]",
	} {
		var times []string
		for _, b := range kept(p, backups) {
			times = append(times, b.Created.UTC().Format("01-02 15:04"))
		}
		if got := fmt.Sprint(times); got != want {
			t.Errorf("%+v keeps %s, want %s", p, got, want)
		}
	}
	if expired := retention.Expired(retention.Policy{}, backups, now); len(expired) > 0 {
		t.Errorf("the empty policy expires %d backups", len(expired))
	}
}

// history returns backups of three series in groups, made with a clock that sometimes jumps back.
func history(rnd *rand.Rand) (backups []retention.Backup) {
	at := now.AddDate(-1, 0, 0)
	for run := range rnd.IntN(60) {
		at = at.Add(time.Duration(rnd.Int64N(int64(time.Hour) << rnd.IntN(8))))
		created := at
		if rnd.IntN(10) == 0 {
			created = at.AddDate(0, -rnd.IntN(24), 0)
		}
		for _, series := range []string{"a", "b", "c"} {
			if rnd.IntN(3) > 0 {
				backups = append(backups, retention.Backup{Series: series, Group: fmt.Sprint(run), Sequence: uint64(run), Created: created, Exempt: rnd.IntN(20) == 0})
			}
		}
	}
	return backups
}

func TestInvariantsHoldForRandomHistories(t *testing.T) {
	for seed := range uint64(1000) {
		rnd := rand.New(rand.NewPCG(seed, 0))
		p := retention.Policy{Last: rnd.IntN(3), Hourly: rnd.IntN(4), Daily: rnd.IntN(4), Weekly: rnd.IntN(3), Monthly: rnd.IntN(3)}
		backups := history(rnd)
		left := kept(p, backups)
		for _, i := range retention.Expired(p, backups, now) {
			b := backups[i]
			has := func(f func(retention.Backup) bool) bool { return slices.ContainsFunc(left, f) }
			switch {
			case b.Exempt:
				t.Fatalf("seed %d: an exempt backup expires", seed)
			case has(func(k retention.Backup) bool { return k.Group == b.Group }):
				t.Fatalf("seed %d: group %s is split", seed, b.Group)
			case !has(func(k retention.Backup) bool { return k.Series == b.Series && k.Sequence > b.Sequence }),
				!has(func(k retention.Backup) bool { return k.Series == b.Series && !k.Created.Before(b.Created) }):
				t.Fatalf("seed %d: the newest backup of %s expires", seed, b.Series)
			}
		}
		if again := kept(p, left); !slices.Equal(again, left) {
			t.Fatalf("seed %d: a second run expires more", seed)
		}
		larger := p
		larger.Daily++
		if more := kept(larger, backups); !p.IsZero() && slices.ContainsFunc(left, func(b retention.Backup) bool { return !slices.Contains(more, b) }) {
			t.Fatalf("seed %d: a larger policy keeps less", seed)
		}
		var future []retention.Backup
		for i := range 5 {
			future = append(future, retention.Backup{Series: "a", Sequence: uint64(100 + i), Created: now.AddDate(0, i+1, 0)})
		}
		if got := kept(p, slices.Concat(backups, future)); !slices.Equal(got, slices.Concat(left, future)) {
			t.Fatalf("seed %d: backups from the future change what is kept", seed)
		}
	}
}

// groupsOf returns a backup for each letter of each group. The groups are 12 hours apart, and the
// last one is made now. A trailing "!" stands for a member that has failed.
func groupsOf(groups ...string) (backups []retention.Backup) {
	for i, group := range groups {
		for _, series := range strings.TrimSuffix(group, "!") {
			backups = append(backups, retention.Backup{Series: string(series), Group: fmt.Sprint(i), GroupSize: len(group), Sequence: uint64(i),
				Created: now.Add(time.Duration(i+1-len(groups)) * 12 * time.Hour)})
		}
	}
	return backups
}

func TestASeriesThatHasEndedKeepsItsGroupsOnlyAsFarAsThePolicyReaches(t *testing.T) {
	for name, c := range map[string]struct {
		policy retention.Policy
		groups []string
		want   string
	}{
		"a deleted volume each night": {retention.Policy{Last: 1}, []string{"dw", "dx", "dy", "dz", "d"}, "w0 x1 y2 d3 z3 d4"},
		"a deleted volume":            {retention.Policy{Daily: 2}, []string{"dx", "dx", "dx", "dx", "d", "d", "d", "d"}, "x1 d3 x3 d5 d7"},
		"a smaller group":             {retention.Policy{Last: 1}, []string{"dex", "de", "de"}, "x0 d2 e2"},
		"a volume also saved alone":   {retention.Policy{Daily: 2}, []string{"dw", "d", "dw", "d", "dw", "d"}, "d2 w2 d3 d4 w4 d5"},
		"a failing member":            {retention.Policy{Last: 1}, []string{"dw", "d!", "d!"}, "d0 w0 d2"},
	} {
		left := kept(c.policy, groupsOf(c.groups...))
		var names []string
		for _, b := range left {
			names = append(names, b.Series+b.Group)
		}
		if got := strings.Join(names, " "); got != c.want || !slices.Equal(kept(c.policy, left), left) {
			t.Errorf("%s: kept %s, want %s; or a second run expires more", name, got, c.want)
		}
	}
}

func TestAKeptHolderKeepsItsMembers(t *testing.T) {
	backups := groupsOf("Lde", "de", "de")
	backups[1].Holder = "L"
	if expired := retention.Expired(retention.Policy{Last: 1}, backups, now); !slices.Equal(expired, []int{2, 3, 4}) {
		t.Errorf("expired: %v", expired)
	}
}

func TestABackupOutsideTheScheduleDisplacesNoOther(t *testing.T) {
	policies := []retention.Policy{{Daily: 1}, {Daily: 7, Weekly: 4, Monthly: 12}, {Hourly: 3}, {Monthly: 1}}
	for seed := range uint64(40) {
		r, p := rand.New(rand.NewPCG(seed, 0)), policies[seed%4]
		var backups []retention.Backup
		for at := now.AddDate(0, 0, -20); at.Before(now); at = at.Add(time.Duration(1+r.IntN(20)) * time.Hour) {
			before := kept(p, backups)
			kind := []retention.Kind{retention.Scheduled, retention.Extra}[r.IntN(2)]
			backups = append(backups, retention.Backup{Sequence: uint64(len(backups)), Created: at, Kind: kind})
			after := kept(p, backups)
			for _, b := range before {
				if kind == retention.Extra && !slices.Contains(after, b) {
					t.Fatalf("seed %d: the extra backup of %v displaces that of %v", seed, at, b.Created)
				}
			}
		}
	}
}

func TestWhenBackupsOutsideTheScheduleExpire(t *testing.T) {
	const scheduled, manual, extra = retention.Scheduled, retention.Manual, retention.Extra
	var backups []retention.Backup // two on each day
	for i, kind := range []retention.Kind{scheduled, extra, scheduled, extra, scheduled, manual} {
		backups = append(backups, retention.Backup{Sequence: uint64(i), Created: now.AddDate(0, 0, i/2-3).Add(time.Duration(i) * time.Hour), Kind: kind})
	}
	for p, want := range map[retention.Policy][]int{{Daily: 3}: nil, {Daily: 2}: {0, 1}, {Daily: 1}: {0, 1, 2, 3}, {Last: 1}: {0, 1, 2, 3, 4}} {
		if got := retention.Expired(p, backups, now); !slices.Equal(got, want) {
			t.Errorf("%+v: %v expire, want %v", p, got, want)
		}
	}
}
