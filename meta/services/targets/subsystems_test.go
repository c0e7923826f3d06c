package targets

import (
	"strings"
	"testing"

	"google.golang.org/grpc/codes"

	"pstorage/internal/nqn"
	"pstorage/meta/metapb"
	"pstorage/meta/targetpb"
)

const subsystem = nqn.Prefix + "s"

func TestASubsystemRefusesWhatNoHostCouldUse(t *testing.T) {
	const secret = "DHHC-1:00:AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAACtVQoZ:"
	bubble(t, func(r *registry) {
		r.create(subsystem, "10.0.0.1", "")
		ok[*targetpb.Account](r)(r.CreateAccount(background, &targetpb.AccountRequest{User: "chap", Secret: []byte("a CHAP password")}))
		ok[*targetpb.Account](r)(r.CreateAccount(background, &targetpb.AccountRequest{User: "nvme", Secret: []byte(secret)}))
		ok[*targetpb.Target](r)(r.SetTarget(background, &targetpb.SetTargetRequest{Name: subsystem, Account: new("nvme")}))
		_, account := r.SetTarget(background, &targetpb.SetTargetRequest{Name: subsystem, Mutual: new("chap")})
		_, password := r.SetAccount(background, &targetpb.AccountRequest{User: "nvme", Secret: []byte("another password")})
		_, number := r.AddLun(background, &targetpb.AddLunRequest{Name: subsystem, Number: 0, Size: 512})
		_, group := r.SetTarget(background, &targetpb.SetTargetRequest{Name: subsystem, Portals: []*targetpb.Portal{{Address: "10.0.0.1", Group: 64}}})
		_, name := r.CreateTarget(background, &targetpb.CreateTargetRequest{Name: nqn.Discovery, Portals: []*targetpb.Portal{{Address: "10.0.0.2"}}})
		for _, err := range []error{account, password, number, group, name} {
			r.want(codes.InvalidArgument, err)
		}
	})
}

func TestAPortServesOneProtocol(t *testing.T) {
	bubble(t, func(r *registry) {
		at := func(address string) []*targetpb.Portal { return []*targetpb.Portal{{Address: address}} }
		r.create("scsi", "10.0.0.1", "")
		r.create(subsystem, "10.0.0.1", "")
		r.create(subsystem+"2", "10.0.0.1", "")
		_, target := r.CreateTarget(background, &targetpb.CreateTargetRequest{Name: "scsi2", Portals: at("10.0.0.1:4420")})
		_, created := r.CreateTarget(background, &targetpb.CreateTargetRequest{Name: subsystem + "3", Portals: at("10.0.0.1:3260")})
		_, moved := r.SetTarget(background, &targetpb.SetTargetRequest{Name: subsystem, Portals: at("10.0.0.1:3260")})
		for _, err := range []error{target, created, moved} {
			r.want(codes.AlreadyExists, err)
		}
	})
}

func TestNamespaceNumbersBeginAtOne(t *testing.T) {
	bubble(t, func(r *registry) {
		r.create(subsystem, "10.0.0.1", "")
		_, err := r.AddLun(background, &targetpb.AddLunRequest{Name: subsystem, Number: 99999, Size: 512})
		if err == nil || !strings.Contains(err.Error(), "between 1 and") {
			t.Errorf("got %v", err)
		}
	})
}

func TestARestoredNamespaceCountsAsTakenOver(t *testing.T) {
	bubble(t, func(r *registry) {
		r.create(subsystem, "10.0.0.1", "")
		id := []byte("0123456789abcdef")
		ok[*metapb.FileInfo](r)(r.cluster.Leader().Create(background, &metapb.CreateRequest{Path: "/restored", Size: 512, Uuid: id, Serial: id}))
		x := ok[*targetpb.Target](r)(r.AddLun(background, &targetpb.AddLunRequest{Name: subsystem, Number: 2, Volume: "/restored"}))
		if x.Luns[0].TakenOver || !x.Luns[1].TakenOver {
			t.Errorf("namespaces: %v", x.Luns)
		}
	})
}
