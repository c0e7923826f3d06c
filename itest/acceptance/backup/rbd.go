package backup

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"pstorage/itest/acceptance/trial"
	"pstorage/itest/harness/ceph"
	"pstorage/itest/harness/workload"
)

// rbdPrelude has the functions of rbdSteps. "same" compares a volume with the export of an image,
// and "refused" expects an exit code.
const rbdPrelude = `set -euo pipefail
cd "$1"
pstorage() { "$PSTORAGE" -b "$MDS" "$@"; }
rbd() { command rbd "$@" --no-progress; }
io() { local image=$1; shift; printf '%s\n' "$@" | qemu-io -f raw "rbd:rbd/$image:conf=$CEPH_CONF" >io.log; ! grep -i fail io.log; }
same() { rm -f ours theirs; pstorage convert "volume:$1" ours; rbd export "$2" theirs; truncate -s ">${3:-0}" theirs; cmp ours theirs; }
refused() { local want=$1 code=0; shift; "$@" || code=$?; [ $code = "$want" ]; }
`

var rbdSteps = []struct{ name, script string }{
	{"an image", `head -c 21M /dev/urandom >source; truncate -s 48M source
		rbd import source web; rbd snap create web@one
		rbd export-diff web@one - | tee one.diff | pstorage import web
		same web web@one`},
	{"an increment that grows the image and discards data", `rbd resize web --size 64M
		io web 'write -P 1 1001 70001' 'discard 4M 8M' 'write -P 2 60M 1M' 'write -z 17M 100k'; rbd snap create web@two
		rbd export-diff --from-snap one web@two two.diff
		pstorage import web two.diff
		same web web@two`},
	{"an increment that is truncated, killed, and repeated", `io web 'write -P 3 5M 9M' 'discard 20M 512k' 'write -P 4 63M 1M'
		rbd snap create web@three; rbd export-diff --from-snap two web@three three.diff
		head -c 5M three.diff | refused 6 pstorage import web
		refused 5 pstorage convert volume:web incomplete
		mkfifo pipe; "$PSTORAGE" -b "$MDS" import web pipe & exec 3>pipe; head -c 7M three.diff >&3; kill -9 $!; exec 3>&-
		pstorage import web three.diff
		same web web@three; same web@two web@two; same web@one web@one`},
	{"diffs out of order", `pstorage import merged one.diff
		refused 5 pstorage import merged three.diff
		refused 2 pstorage convert one.diff volume:raw`},
	{"merged diffs", `rbd merge-diff two.diff three.diff - | pstorage import merged
		same merged web@three`},
	{"an image with its snapshots", `io web 'write -P 5 30M 4k'; rbd export --export-format 2 web web.export
		pstorage import whole web.export
		same whole web; same whole@two web@two`},
	{"an increment that shrinks the image", `rbd resize web --size 10M --allow-shrink; rbd snap create web@four
		rbd export-diff --whole-object --from-snap three web@four - | pstorage import web
		same web web@four 64M`},
	{"a striped image", `rbd import --stripe-unit 64K --stripe-count 4 source striped
		rbd export-diff striped - | pstorage import striped
		same striped striped`},
}

// importRBD imports what the rbd command of a real Ceph cluster exports.
func (j *runner) importRBD(ctx context.Context) (_ string, err error) {
	if err := workload.Need("qemu-io", "qemu-img"); err != nil {
		return "", err
	}
	theirs, err := ceph.Start(ctx, filepath.Join(j.Dir, "ceph"), ceph.Options{OSDs: 1, InMemory: true})
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, theirs.Stop()) }()
	ours, err := j.Up(ctx, 1<<20)
	if err != nil {
		return "", err
	}
	defer func() { err = trial.StopUp(ours, err) }()
	binary, err := filepath.Abs(j.Binary)
	if err != nil {
		return "", err
	}
	for _, step := range rbdSteps {
		if err := trial.RunTail(ctx, "env", "PSTORAGE="+binary, "MDS="+ours.MDS(), "CEPH_CONF="+theirs.Config(),
			"bash", "-c", rbdPrelude+"set -x\n"+step.script, "bash", j.Dir); err != nil {
			return "", fmt.Errorf("%s: %w", step.name, err)
		}
	}
	return "an image, its increments, merged diffs and a striped image equal their exports", nil
}
