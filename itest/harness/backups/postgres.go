package backups

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/mounts"
)

const (
	// transactionsBetween is how many transactions must commit before and after each backup.
	transactionsBetween = 500
	postgresTimeout     = 2 * time.Minute
)

// postgresVolumes hold the tables and the write-ahead log. Recovery works only if both are backed
// up at the same instant.
var postgresVolumes = []string{"data", "wal"}

// Recovery is the result of LosePostgres: the transactions that were committed before the last
// backup, that the restored database has, and that were committed when the backup had ended.
type Recovery struct{ Before, Restored, After int }

// LosePostgres backs up a database twice while pgbench runs, destroys the cluster, restores the
// volumes into a new one, and verifies the database. scale is pgbench's scale factor.
func (s *Site) LosePostgres(ctx context.Context, scale int) (result Recovery, _ error) {
	r := s.repository("postgres")
	for _, volume := range postgresVolumes {
		if err := s.createVolume(ctx, volume, int64(2048+64*scale)*mib); err != nil {
			return result, err
		}
	}
	err := steps(
		func() error { return r.do(ctx, "init") },
		func() error {
			return s.withPostgres(ctx, func(p *postgres) error { return p.backUpUnderLoad(r, scale, &result) })
		},
		func() error { return s.replaceCluster(ctx, cluster.Options{}) },
		func() error { return r.do(ctx, "restore", "--all") },
		func() error {
			return s.withPostgres(ctx, func(p *postgres) error { return p.recoverAndVerify(scale, &result) })
		})
	return result, err
}

// postgres is a host that runs PostgreSQL on ext4, on loop devices for the volumes in a mount of
// the cluster. /mnt is private to the host.
type postgres struct {
	ctx      context.Context
	host     *mounts.Host
	programs string // PostgreSQL's directory of programs
	server   *exec.Cmd
}

func (s *Site) withPostgres(ctx context.Context, use func(*postgres) error) error {
	found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/pg_amcheck")
	if len(found) == 0 {
		return errors.New("PostgreSQL 14 or later is not installed (Debian package postgresql)")
	}
	host, err := mounts.NewHost(ctx, s.Cluster, "database")
	if err != nil {
		return err
	}
	p := &postgres{ctx: ctx, host: host, programs: filepath.Dir(found[len(found)-1])}
	if err = p.asRoot("mount -t tmpfs -o mode=1777 tmpfs /mnt && mkdir /mnt/data /mnt/wal"); err == nil {
		err = use(p)
	}
	// The kernel must release the loop devices while the cluster still answers.
	p.ctx = context.WithoutCancel(ctx)
	p.stop("immediate")
	return errors.Join(err, p.unmount(), host.Close())
}

// asRoot runs a script in the mount of the cluster.
func (p *postgres) asRoot(script string) error {
	_, err := output(p.host.Command(p.ctx, "", "sh", "-ec", script))
	return err
}

func (p *postgres) mount() error {
	return p.asRoot("for v in data wal; do mount -o loop $v /mnt/$v; chown postgres /mnt/$v; done")
}

func (p *postgres) unmount() error {
	return p.asRoot("for v in data wal; do if mountpoint -q /mnt/$v; then umount /mnt/$v; fi; done")
}

// command returns one of PostgreSQL's programs. They use only a socket in /mnt.
func (p *postgres) command(program string, args ...string) *exec.Cmd {
	line := []string{"setpriv", "--reuid=postgres", "--regid=postgres", "--clear-groups", "--pdeathsig=KILL",
		"env", "-i", "--chdir=/mnt", "PGHOST=/mnt", "PGDATA=/mnt/data/pg", filepath.Join(p.programs, program)}
	return p.host.Command(p.ctx, "", append(line, args...)...)
}

func (p *postgres) running(program string, args ...string) func() error {
	return func() error {
		_, err := output(p.command(program, args...))
		return err
	}
}

func (p *postgres) query(sql string) (int, error) {
	out, err := output(p.command("psql", "--no-psqlrc", "--tuples-only", "--command", sql))
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(strings.TrimSpace(string(out)))
}

func (p *postgres) transactions() (int, error) {
	return p.query("SELECT count(*) FROM pgbench_history")
}

// await repeats check until it succeeds.
func (p *postgres) await(check func() error) error {
	return eventually.Within(p.ctx, postgresTimeout, 200*time.Millisecond, func(context.Context) error { return check() })
}

// start starts the server. A small buffer pool and log make it write tables during the backups.
func (p *postgres) start() error {
	server := p.command("postgres", "-k", "/mnt", "-c", "listen_addresses=", "-c", "shared_buffers=16MB", "-c", "max_wal_size=64MB")
	log, err := os.Create(p.host.Server.Log() + ".postgres")
	if err != nil {
		return err
	}
	defer log.Close()
	server.Stderr = log
	if err := server.Start(); err != nil {
		return err
	}
	p.server = server
	return p.await(p.running("pg_isready"))
}

func (p *postgres) stop(mode string) {
	if p.server == nil {
		return
	}
	if p.running("pg_ctl", "stop", "--mode", mode)() != nil {
		_ = p.server.Process.Kill()
	}
	_ = p.server.Wait()
	p.server = nil
}

func (p *postgres) backUpUnderLoad(r repository, scale int, result *Recovery) error {
	load := p.command("pgbench", "--no-vacuum", "--client=4", "--time=3600")
	err := steps(
		func() error { return p.asRoot("mkfs.ext4 -qF data; mkfs.ext4 -qF wal") },
		p.mount,
		p.running("initdb", "--data-checksums", "--waldir=/mnt/wal/pg"),
		p.start,
		p.running("pgbench", "--initialize", "--quiet", "--scale", strconv.Itoa(scale)),
		load.Start)
	if err != nil {
		return err
	}
	defer load.Wait()
	defer load.Process.Kill()
	for range 2 { // a full backup and an incremental one
		err := steps(
			func() error { return p.awaitTransactions(result.After+transactionsBetween, &result.Before) },
			func() error { return r.do(p.ctx, append([]string{"create"}, postgresVolumes...)...) },
			func() error { return p.awaitTransactions(0, &result.After) })
		if err != nil {
			return err
		}
	}
	// This shows that the load has survived the last backup.
	return p.awaitTransactions(result.After+transactionsBetween, new(int))
}

// awaitTransactions waits until at least a number of transactions are committed, and stores how
// many there are.
func (p *postgres) awaitTransactions(atLeast int, committed *int) error {
	return p.await(func() (err error) {
		if *committed, err = p.transactions(); err == nil && *committed < atLeast {
			err = fmt.Errorf("pgbench has committed %d of %d transactions", *committed, atLeast)
		}
		return err
	})
}

// distinctTotals is 1 if the database is consistent: each transaction adds the same amount to an
// account, a teller, a branch and the history.
const distinctTotals = `SELECT count(DISTINCT total) FROM (
	SELECT sum(abalance) FROM pgbench_accounts UNION ALL SELECT sum(tbalance) FROM pgbench_tellers UNION ALL
	SELECT sum(bbalance) FROM pgbench_branches UNION ALL SELECT sum(delta) FROM pgbench_history) AS totals(total)`

func (p *postgres) recoverAndVerify(scale int, result *Recovery) error {
	expect := func(sql string, want int) func() error {
		return func() error {
			got, err := p.query(sql)
			if err == nil && got != want {
				err = fmt.Errorf("%s: the result is %d instead of %d", sql, got, want)
			}
			return err
		}
	}
	return steps(p.mount, p.start,
		func() (err error) {
			if result.Restored, err = p.transactions(); err == nil && (result.Restored < result.Before || result.Restored > result.After) {
				err = fmt.Errorf("the database has %d transactions instead of %d to %d", result.Restored, result.Before, result.After)
			}
			return err
		},
		expect(distinctTotals, 1),
		expect("SELECT count(*) FROM pgbench_accounts", scale*100_000),
		p.running("pg_amcheck", "--all", "--install-missing", "--heapallindexed", "--parent-check"),
		func() error {
			p.stop("fast")
			return p.running("pg_checksums", "--check")()
		},
		p.unmount,
		func() error { return p.asRoot("e2fsck -fn data; e2fsck -fn wal") })
}
