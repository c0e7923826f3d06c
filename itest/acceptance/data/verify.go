package data

import (
	"context"
	"errors"
	"fmt"
	"time"

	"pstorage/admin/size"
	"pstorage/itest/acceptance/trial"
	"pstorage/itest/harness/workload"
)

// longestStall is how long a request may take when a chunk server dies.
const longestStall = 2 * time.Second

func (j *runner) copy(ctx context.Context) (string, error) {
	u, err := j.Up(ctx, j.Copied)
	if err != nil {
		return "", err
	}
	err = workload.Copy(ctx, u.NBD("v"), u.ISCSI("v"), j.Dir, j.Copied)
	return size.Format(uint64(j.Copied)) + " in and out over NBD, compared by qemu-img, and the same through iSCSI", trial.StopUp(u, err)
}

func (j *runner) fio(ctx context.Context) (string, error) {
	c, err := j.Processes(ctx, 2*j.Bytes)
	if err != nil {
		return "", err
	}
	r, err := workload.FioVerify(ctx, c.NBD("v"), j.Dir, j.Bytes)
	return describe(r), errors.Join(err, c.Stop())
}

func describe(r workload.FioResult) string {
	return fmt.Sprintf("%s written, %s read, %d trims, no error, longest wait %v", size.Format(uint64(r.Written)),
		size.Format(uint64(r.Read)), r.Trims, r.Longest.Round(time.Millisecond))
}

// fioKill runs fio, and kills a chunk server in the middle.
func (j *runner) fioKill(ctx context.Context) (string, error) {
	c, err := j.Processes(ctx, 2*j.Bytes)
	if err != nil {
		return "", err
	}
	timer := time.AfterFunc(5*time.Second, c.CS[1].Kill)
	defer timer.Stop()
	r, err := workload.FioVerify(ctx, c.NBD("v"), j.Dir, j.Bytes)
	switch {
	case err != nil:
	case !c.CS[1].Ended():
		err = errors.New("fio was done before the chunk server was killed: give it more to do")
	case r.Longest > longestStall:
		err = fmt.Errorf("a request took %v, over %v", r.Longest, longestStall)
	}
	return describe(r) + ", one of three chunk servers killed", errors.Join(err, c.Stop())
}

func (j *runner) crash(ctx context.Context) (string, error) {
	u, err := j.Up(ctx, 2*workload.CrashBytes, "--chunk-size", "4M")
	if err != nil {
		return "", err
	}
	if err := workload.CrashUp(ctx, u, "v", j.Crashes, j.Seed, func(line string) { fmt.Println("      " + line) }); err != nil {
		if !u.Ended() {
			u.Kill()
		}
		return "", err
	}
	return fmt.Sprintf("killed %d times during writes, every acknowledged write was there", j.Crashes), trial.StopUp(u, nil)
}
