package console

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"pstorage/itest/harness/browser"
	"pstorage/itest/harness/cluster"
)

// The limits of a page, and the cluster that they hold for.
const (
	PageTime  = 100 * time.Millisecond
	pageBytes = 300_000
	volumes   = 10_000
	snapshots = 100 // of one volume
	// Each page is fetched so often, with pauses, so that some requests meet the console's own
	// calls.
	rounds = 30
	pause  = 20 * time.Millisecond
)

var pages = []string{"/", "/volumes", "/volumes?page=200", "/volumes?sort=-size&page=100",
	"/volumes?sort=state", "/volumes?q=disk+healthy&sort=user", "/volume?name=vm-100-disk-0",
	"/volume?name=vm-100-disk-0&tab=snapshots", "/volume?name=vm-100-disk-0&tab=connect", "/targets", "/hosts", "/events", "/do/create", "/tasks", "/accounts"}

// Scale fetches each page of a cluster with 10,000 volumes, over loopback. It returns the longest
// time that one took.
func (t Trial) Scale(ctx context.Context) (said string, slowest time.Duration, err error) {
	c, err := cluster.New(ctx, t.Binary, t.Dir, cluster.Options{Consoles: true})
	if err != nil {
		return "", 0, err
	}
	defer func() { err = errors.Join(err, c.Stop()) }()
	s := &site{Cluster: c, ctx: ctx, err: createVolumes(ctx, c, 0, volumes)}
	<-s.write("vm-100-disk-0", 1)
	s.run(slices.Repeat([]string{"snapshot create vm-100-disk-0"}, snapshots)...)
	link, authority := strings.TrimSpace(s.run("console link")), s.run("console authority")
	if s.err != nil {
		return "", 0, s.err
	}
	v, err := browser.NewVisitor(link, authority)
	if err != nil {
		return "", 0, err
	}
	if _, err := v.Post(ctx, link); err != nil {
		return "", 0, err
	}
	times, largest, err := fetchAll(ctx, v)
	if err != nil {
		return "", 0, err
	}
	var all []time.Duration
	for _, address := range pages {
		took := slices.Sorted(slices.Values(times[address]))
		fmt.Printf("      %-45s median %5.1f ms, at most %5.1f ms\n", address, took[rounds/2].Seconds()*1000, took[rounds-1].Seconds()*1000)
		all = append(all, took...)
	}
	slowest = slices.Max(all)
	return fmt.Sprintf("%d pages with %d volumes took at most %v, and had at most %d kB", len(all),
		volumes, slowest.Round(time.Millisecond), largest/1000), slowest, nil
}

func fetchAll(ctx context.Context, v *browser.Visitor) (times map[string][]time.Duration, largest int, err error) {
	times = map[string][]time.Duration{}
	for range rounds {
		for _, address := range pages {
			time.Sleep(pause)
			page, err := v.Get(ctx, address)
			if err != nil {
				return nil, 0, err
			}
			if listed := !strings.HasPrefix(address, "/volumes") ||
				strings.Contains(page.Body, "of 10,000"); page.Status != http.StatusOK || !listed || len(page.Body) > pageBytes {
				return nil, 0, fmt.Errorf("%s: status %d, %d bytes: %.300s", address, page.Status, len(page.Body), page.Text())
			}
			times[address], largest = append(times[address], page.Took), max(largest, len(page.Body))
		}
	}
	return times, largest, nil
}
