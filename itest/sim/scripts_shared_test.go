package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"pstorage/meta/targetpb"
)

// firstTarget has the service's address before other targets share it.
const firstTarget = "first"

// addTarget creates and starts a target at the service's address.
func (f *failover) addTarget(name string) error {
	ctx, cancel := context.WithTimeout(context.Background(), longOutage)
	defer cancel()
	registry := targetpb.NewTargetsClient(f.admin)
	_, err := registry.CreateTarget(ctx, &targetpb.CreateTargetRequest{Name: name, Host: f.nodes[0].host.name,
		Portals: []*targetpb.Portal{{Address: serviceAddress.String()}}})
	if err == nil {
		_, err = registry.StartTarget(ctx, &targetpb.StartTargetRequest{Name: name})
	}
	return err
}

func (f *failover) deleteTarget(name string) error {
	ctx, cancel := context.WithTimeout(context.Background(), longOutage)
	defer cancel()
	registry := targetpb.NewTargetsClient(f.admin)
	_, err := registry.StopTarget(ctx, &targetpb.StopTargetRequest{Name: name, Force: true})
	if err == nil {
		_, err = registry.DeleteTarget(ctx, &targetpb.DeleteTargetRequest{Name: name, Force: true})
	}
	return err
}

// withTarget is withNodes for a service that is an iSCSI target.
func withTarget(script func(f *failover, serving *node)) func(*stage) {
	return withService("iscsi:iqn.2014-04.com.pstorage:"+firstTarget, func(f *failover) { f.need(f.addTarget(firstTarget)) }, script)
}

// sharedAddress: targets come and go at the address of a running one, which is never interrupted.
var sharedAddress = withTarget(func(f *failover, n *node) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		f.must(f.addTarget("second"))
		time.Sleep(time.Second)
		f.must(f.deleteTarget(firstTarget))
		time.Sleep(time.Second)
	}()
	for {
		if serves, has := n.state(serviceAddress); !serves || !has {
			f.wrong("the service on %s is interrupted", n.host.name)
			<-done
		}
		select {
		case <-done:
			return
		case <-time.After(watchInterval):
		}
	}
})

// sharedAddressFails: targets come and go at one address while nodes and metadata servers fail, and
// while the address is moved by plan.
var sharedAddressFails = withTarget(func(f *failover, n *node) {
	r := rand.New(rand.NewPCG(f.rand.Uint64(), 2))
	var churn sync.WaitGroup
	defer churn.Wait()
	churn.Go(func() {
		for i, end := 0, time.Now().Add(runTime); time.Now().Before(end); i++ {
			within(r, time.Millisecond, longOutage)
			f.trace.logf("admin", "add target: %v", f.addTarget(fmt.Sprint("t", i)))
			f.trace.logf("admin", "delete target: %v", f.deleteTarget(fmt.Sprint("t", i-2)))
		}
	})
	failAtRandom(f, n)
})
