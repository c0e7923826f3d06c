package volumes

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"pstorage/admin/views"
	"pstorage/itest/acceptance/trial"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/workload"
)

const (
	guestCount   = 100
	maxGuestTime = 10 * time.Second

	listedGroups    = 10
	volumesPerGroup = 1000
	pageSize        = 100
	pageRounds      = 21
	maxPageTime     = 50 * time.Millisecond
)

func numbered(prefix string, count int) (names []string) {
	for i := range count {
		names = append(names, fmt.Sprintf("%s%04d", prefix, i))
	}
	return names
}

// withTemplate runs a trial on an encrypted cluster with three metadata servers, which has a fully
// written volume "template" and its snapshot "base".
func (j *runner) withTemplate(ctx context.Context, trial func(*cluster.Cluster) (string, error)) (said string, err error) {
	c, err := cluster.New(ctx, j.Binary, j.Dir, cluster.Options{MDS: 3, Closed: true})
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, c.Stop()) }()
	if _, err := c.Run(ctx, "create", "template", "-s", strconv.Itoa(imageSize)); err != nil {
		return "", err
	}
	if err := workload.FillVolume(ctx, c.NBD("template"), imageSize); err != nil {
		return "", err
	}
	if _, err := c.Run(ctx, "snapshot", "create", "template@base"); err != nil {
		return "", err
	}
	return trial(c)
}

// cloneGuests clones a template with the command line, and compares the last clone of each series.
func (j *runner) cloneGuests(ctx context.Context) (string, error) {
	return j.withTemplate(ctx, func(c *cluster.Cluster) (string, error) {
		var last []string
		series := func(source string, perCommand int) func() error {
			names := numbered(fmt.Sprintf("guest%d-", len(last)), guestCount)
			last = append(last, names[guestCount-1])
			return func() error {
				for some := range slices.Chunk(names, perCommand) {
					if _, err := c.Run(ctx, append([]string{"clone", "--size", "1G", "--label", "role=guest", source}, some...)...); err != nil {
						return err
					}
				}
				return nil
			}
		}
		said, err := timeSteps(maxGuestTime, []timedStep{
			{"of a snapshot in one command", series("template@base", guestCount)},
			{"in a command each", series("template@base", 1)},
			{"of a volume in one command", series("template", guestCount)},
			{"in a command each", series("template", 1)},
		})
		for _, name := range last {
			if err == nil {
				err = workload.SameData(ctx, c.NBD("template"), c.NBD(name))
			}
		}
		return fmt.Sprintf("%d clones %s", guestCount, said), err
	})
}

// lists times pages of a list of 10,000 volumes, including the start of the command.
func (j *runner) lists(ctx context.Context) (string, error) {
	return j.withTemplate(ctx, func(c *cluster.Cluster) (string, error) {
		for group := range listedGroups {
			names := numbered(fmt.Sprintf("v%d-", group), volumesPerGroup)
			if _, err := c.Run(ctx, append([]string{"clone", "--label", fmt.Sprint("group=", group), "template@base"}, names...)...); err != nil {
				return "", err
			}
		}
		if _, err := c.Run(ctx, "mkdir", "empty"); err != nil {
			return "", err
		}
		return timePages(ctx, c)
	})
}

// listings are the arguments of ls, and the number of volumes that each finds. The first shows the
// fixed cost of a command.
var listings = []struct {
	args string
	want int
}{{"empty", 0}, {"--label group=0", pageSize}, {"--label group=9", pageSize}, {"--label group --after v5-0500", pageSize}, {"--label absent", 0}}

// timePages runs the listings in turn, and reports their median times.
func timePages(ctx context.Context, c *cluster.Cluster) (string, error) {
	times := make([][]time.Duration, len(listings))
	for turn := range pageRounds * len(listings) {
		i, began := turn%len(listings), time.Now()
		out, err := c.Run(ctx, append([]string{"ls", "--json", "--limit", strconv.Itoa(pageSize)}, strings.Fields(listings[i].args)...)...)
		if err != nil {
			return "", err
		}
		times[i] = append(times[i], time.Since(began))
		var page []views.Volume
		if err := json.Unmarshal([]byte(out), &page); err != nil || len(page) != listings[i].want {
			return "", errors.Join(fmt.Errorf("ls %s lists %d volumes instead of %d", listings[i].args, len(page), listings[i].want), err)
		}
	}
	var all []string
	var slowest time.Duration
	for i, l := range listings {
		median := slices.Sorted(slices.Values(times[i]))[pageRounds/2]
		slowest = max(slowest, median)
		all = append(all, fmt.Sprintf("%s %v", l.args, median.Round(time.Millisecond)))
	}
	said := fmt.Sprintf("a page of %d among %d volumes: %s", pageSize, listedGroups*volumesPerGroup, strings.Join(all, ", "))
	if slowest > maxPageTime {
		return "", trial.TooSlow{Err: fmt.Errorf("over %v: %s", maxPageTime, said)}
	}
	return said, nil
}
