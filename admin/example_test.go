package admin_test

import (
	"context"
	"fmt"
	"log"
	"os"

	"pstorage/admin"
	"pstorage/admin/attr"
	"pstorage/itest/harness/inprocess"
	"pstorage/meta/discovery"
)

// startExampleCluster starts a cluster in this process. Outside of tests a cluster is already
// running, and admin.Config{Cluster: NAME} finds it.
func startExampleCluster(ctx context.Context) (config admin.Config, stop func()) {
	dir, err := os.MkdirTemp("", "pstorage-example-")
	check(err)
	cluster, err := inprocess.Start(ctx, dir, 1, nil)
	check(err)
	return admin.Config{Servers: []string{discovery.ServerAddress(cluster.MDS()[0])}, Root: dir}, func() {
		check(cluster.Close())
		check(os.RemoveAll(dir))
	}
}

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

// A program creates a volume, takes a snapshot of it, and removes it.
func Example() {
	ctx := context.Background()
	config, stop := startExampleCluster(ctx)
	defer stop()

	c := admin.New(config)
	defer c.Close()

	options := admin.VolumeOptions{Size: 1 << 30, Attributes: attr.Values{"replicas": "1"}}
	_, err := c.CreateVolume(ctx, "db", options)
	check(err)

	// The volume may be in use or idle.
	taken, err := c.TakeSnapshots(ctx, []string{"db"}, admin.SnapshotOptions{Name: "monday"})
	check(err)
	fmt.Println(taken[0].At())

	// A plan changes nothing. Show it to the user, then execute it.
	plan, err := c.PlanRemoveVolume(ctx, "db")
	check(err)
	fmt.Println(plan.Volume.Name, "has", plan.Volume.Snapshots, "snapshot")
	check(c.RemoveVolume(ctx, plan))

	// Programs test the code of an error, not its message.
	_, err = c.Volume(ctx, "db")
	fmt.Println(admin.CodeOf(err))

	// Output:
	// db@monday
	// db has 1 snapshot
	// not_found
}
