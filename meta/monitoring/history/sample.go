package history

import (
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"pstorage/meta/metapb"
)

// maxConditions is how many codes a sample has. With these it is far below fsm.MaxSampleBytes.
const maxConditions = 12

// reading returns a sample of one moment.
func reading(status *metapb.StatusReply, at time.Time) *metapb.Sample {
	s := &metapb.Sample{StartUnix: at.Truncate(time.Minute).Unix(), Readings: 1, Health: status.Health, DegradedChunks: status.Degraded,
		Io: status.Io, RecoveryBytes: status.Recovery.GetBytesPerSecond(), Clients: status.Clients,
		Allocatable: status.Allocatable.GetAvailable(), AllocatableTotal: status.Allocatable.GetCapacity()}
	s.SpaceTotal, s.SpaceFree = metapb.SpaceOf(status.Servers)
	for _, c := range status.Conditions {
		s.Conditions = union(s.Conditions, []string{c.Code})
	}
	for _, server := range status.Servers {
		if server.State != metapb.Server_DROPPED {
			s.Servers++
		}
		if server.State == metapb.Server_ACTIVE {
			s.ServersUp++
		}
		if us := server.Activity.GetIo().GetLatencyUs(); us > s.SlowestUs {
			s.SlowestServer, s.SlowestUs = server.Id, us
		}
		s.BusiestDisk = max(s.BusiestDisk, server.Activity.GetDisk().GetBusy())
	}
	return s
}

// merge returns the sample for the time of a and of b, which is later. It changes neither.
func merge(a, b *metapb.Sample) *metapb.Sample {
	s := proto.CloneOf(b)
	s.StartUnix, s.Readings = a.StartUnix, a.Readings+b.Readings
	if s.Conditions = union(a.Conditions, b.Conditions); b.Health > a.Health {
		s.Conditions = union(b.Conditions, a.Conditions)
	}
	s.Health, s.DegradedChunks = max(a.Health, b.Health), max(a.DegradedChunks, b.DegradedChunks)
	s.ServersUp, s.BusiestDisk = min(a.ServersUp, b.ServersUp), max(a.BusiestDisk, b.BusiestDisk)
	if a.SlowestUs > b.SlowestUs {
		s.SlowestServer, s.SlowestUs = a.SlowestServer, a.SlowestUs
	}
	share := float64(b.Readings) / float64(max(s.Readings, 1))
	s.RecoveryBytes, s.Io = between(a.RecoveryBytes, b.RecoveryBytes, share), mergeIO(a.Io, b.Io, share)
	return s
}

// mergeIO returns the average of two spans of time, of which b has a share. Latencies count by the
// number of their requests.
func mergeIO(a, b *metapb.IO, share float64) *metapb.IO {
	io := &metapb.IO{
		ReadBytes: between(a.GetReadBytes(), b.GetReadBytes(), share), WriteBytes: between(a.GetWriteBytes(), b.GetWriteBytes(), share),
		Reads: between(a.GetReads(), b.GetReads(), share), Writes: between(a.GetWrites(), b.GetWrites(), share),
		Flushes:      between(a.GetFlushes(), b.GetFlushes(), share),
		LatencyMaxUs: max(a.GetLatencyMaxUs(), b.GetLatencyMaxUs()),
	}
	if all := requests(io); all > 0 {
		io.LatencyUs = between(a.GetLatencyUs(), b.GetLatencyUs(), min(requests(b)*share/all, 1))
	}
	return io
}

func requests(io *metapb.IO) float64 {
	return float64(io.GetReads() + io.GetWrites() + io.GetFlushes())
}

// between returns the weighted average of two numbers, of which b has a share.
func between[N uint32 | uint64 | float32](a, b N, share float64) N {
	return N(float64(a) + (float64(b)-float64(a))*share)
}

// union returns the codes of both lists, as far as they fit.
func union(first, second []string) []string {
	all := slices.Clone(first)
	for _, code := range second {
		if len(all) < maxConditions && !slices.Contains(all, code) {
			all = append(all, code)
		}
	}
	return all
}
