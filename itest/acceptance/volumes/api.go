package volumes

import (
	"context"
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"pstorage/admin/api"
	"pstorage/internal/retry"
	"pstorage/itest/acceptance/trial"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/rest"
)

const (
	apiCreations = 1000
	apiAtOnce    = 50
	apiTries     = 100
	apiListed    = 10_000
)

// withAPI runs a trial on an encrypted cluster, with a client for each of three metadata servers.
func (j *runner) withAPI(ctx context.Context, trial func(*cluster.Cluster, []*rest.Client) (string, error)) (said string, err error) {
	c, err := cluster.New(ctx, j.Binary, j.Dir, cluster.Options{MDS: 3, Closed: true, Consoles: true})
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, c.Stop()) }()
	servers, err := rest.Administer(ctx, c.RunWith, c.MDS...)
	if err != nil {
		return "", err
	}
	return trial(c, servers)
}

// creator sends creations to several servers.
type creator struct {
	servers []*rest.Client
	retries atomic.Int64
}

// create repeats a creation at one server after another while it gets no response or 503.
func (c *creator) create(ctx context.Context, name string, server int) (api.Volume, error) {
	request := fmt.Sprintf(`POST /volumes {"name":%q,"size":1048576}`, name)
	for try := 1; ; try++ {
		r, err := c.servers[(server+try)%len(c.servers)].Do(ctx, request, "Idempotency-Key", name)
		if err == nil || try == apiTries || errors.Is(err, rest.ErrMismatch) || r.Status != 0 && r.Status != http.StatusServiceUnavailable {
			return rest.Decode[api.Volume](r, err)
		}
		c.retries.Add(1)
		if err := retry.Sleep(ctx, 50*time.Millisecond); err != nil {
			return api.Volume{}, err
		}
	}
}

// createAll creates volumes, and returns their UUIDs. It calls halfway once, while requests are in
// flight.
func (c *creator) createAll(ctx context.Context, names []string, firstServer int, halfway func()) ([]string, error) {
	uuids := make([]string, len(names))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(apiAtOnce)
	for i, name := range names {
		if i == len(names)/2 {
			halfway()
		}
		g.Go(func() error {
			v, err := c.create(ctx, name, firstServer+i)
			uuids[i] = v.UUID
			return err
		})
	}
	return uuids, g.Wait()
}

// apiCreate kills the leader among concurrent creations, and then repeats each of them.
func (j *runner) apiCreate(ctx context.Context) (string, error) {
	return j.withAPI(ctx, func(c *cluster.Cluster, servers []*rest.Client) (string, error) {
		leader, err := c.LeadingMDS(ctx)
		if err != nil {
			return "", err
		}
		names, all, began := numbered("v", apiCreations), &creator{servers: servers}, time.Now()
		first, err := all.createAll(ctx, names, 0, c.MDS[leader].Kill)
		if err != nil {
			return "", err
		}
		took, alive := time.Since(began), &creator{servers: slices.Delete(slices.Clone(servers), leader, leader+1)}
		again, err := alive.createAll(ctx, names, 1, func() {})
		if err != nil || !slices.Equal(first, again) {
			return "", errors.Join(errors.New("the repeated requests did not return the same volumes"), err)
		}
		for _, server := range alive.servers {
			listed, _, err := listAll(ctx, server, "/volumes?limit=1000")
			if err != nil || !slices.Equal(listed, first) {
				return "", errors.Join(fmt.Errorf("the %d listed volumes are not the %d created ones", len(listed), len(first)), err)
			}
		}
		return fmt.Sprintf("%d creations, %d at a time, in %v with the leader killed and %d retries; exactly %[1]d volumes after each was repeated",
			apiCreations, apiAtOnce, took.Round(time.Millisecond), all.retries.Load()), nil
	})
}

// listAll follows the pages of a list of volumes, and returns their UUIDs and the time of each
// page.
func listAll(ctx context.Context, server *rest.Client, list string) (uuids []string, times []time.Duration, _ error) {
	for after := ""; ; {
		r, err := server.Do(ctx, "GET "+list+"&after="+after)
		page, err := rest.Decode[api.Page[api.Volume]](r, err)
		for _, v := range page.Items {
			uuids = append(uuids, v.UUID)
		}
		if times, after = append(times, r.Took), page.Next; err != nil || after == "" {
			return uuids, times, err
		}
	}
}

// apiLists times every page of a list of 10,000 volumes at each server.
func (j *runner) apiLists(ctx context.Context) (string, error) {
	return j.withAPI(ctx, func(c *cluster.Cluster, servers []*rest.Client) (string, error) {
		for _, request := range []string{`POST /volumes {"name":"template","size":1048576}`, `POST /snapshots {"volume":"template","name":"base"}`} {
			if _, err := servers[0].Do(ctx, request); err != nil {
				return "", err
			}
		}
		for group, names := range slices.Collect(slices.Chunk(numbered("v", apiListed-1), volumesPerGroup)) {
			if _, err := c.Run(ctx, append([]string{"clone", "--label", fmt.Sprint("group=", group), "template@base"}, names...)...); err != nil {
				return "", err
			}
		}
		return timeAPIPages(ctx, servers)
	})
}

func timeAPIPages(ctx context.Context, servers []*rest.Client) (string, error) {
	var results []string
	var slowest time.Duration
	for _, l := range []struct {
		query string
		want  int
	}{{"limit=100", apiListed}, {"limit=1000", apiListed}, {"limit=100&label=group=8", volumesPerGroup}, {"limit=100&label=absent", 0}} {
		var times []time.Duration
		for _, server := range servers {
			listed, took, err := listAll(ctx, server, "/volumes?"+l.query)
			if err != nil || len(listed) != l.want {
				return "", errors.Join(fmt.Errorf("%s lists %d volumes instead of %d", l.query, len(listed), l.want), err)
			}
			times = append(times, took...)
		}
		slices.Sort(times)
		slowest = max(slowest, times[len(times)/2])
		results = append(results, fmt.Sprintf("%s %v (%v)", l.query, times[len(times)/2].Round(time.Millisecond), slices.Max(times).Round(time.Millisecond)))
	}
	said := fmt.Sprintf("median (and slowest) page among %d volumes: %s", apiListed, strings.Join(results, ", "))
	if slowest > maxPageTime {
		return "", trial.TooSlow{Err: fmt.Errorf("over %v: %s", maxPageTime, said)}
	}
	return said, nil
}

// apiClientSource is a Go module. Its go.mod has another name, because a module cannot be embedded.
//
//go:embed testdata/apiclient
var apiClientSource embed.FS

// apiClient generates a client from the served document, and runs the main operations with it.
func (j *runner) apiClient(ctx context.Context) (string, error) {
	return j.withAPI(ctx, func(c *cluster.Cluster, servers []*rest.Client) (string, error) {
		dir := filepath.Join(j.Dir, "client")
		source, _ := fs.Sub(apiClientSource, "testdata/apiclient") // the name is valid
		authority, err := c.Run(ctx, "console", "authority")
		if err := errors.Join(err, os.CopyFS(dir, source), os.Rename(dir+"/go.mod.txt", dir+"/go.mod"),
			os.WriteFile(dir+"/openapi.json", servers[0].Source, 0o600), os.WriteFile(dir+"/ca.crt", []byte(authority), 0o600)); err != nil {
			return "", err
		}
		var out []byte
		for _, args := range []string{"tool oapi-codegen -generate types,client -package main -o client.go openapi.json", "run . " + servers[0].URL} {
			command := exec.CommandContext(ctx, "go", strings.Fields(args)...)
			command.Dir, command.Env = dir, append(os.Environ(), "API_TOKEN="+servers[0].Token)
			if out, err = command.CombinedOutput(); err != nil {
				return "", fmt.Errorf("go %s: %w\n%s", args, err, out)
			}
		}
		return "a client generated by oapi-codegen " + strings.TrimSpace(string(out)), nil
	})
}
