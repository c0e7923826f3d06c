package report

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
)

// refusingServers are the metadata servers of another cluster.
type refusingServers struct{ grpc.ClientConnInterface }

func (refusingServers) NewStream(context.Context, *grpc.StreamDesc, string, ...grpc.CallOption) (grpc.ClientStream, error) {
	return nil, errors.New("unknown certificate")
}

func TestALastingFailureToRegisterIsLoggedOnce(t *testing.T) {
	for outage, want := range map[time.Duration]int{3 * time.Second: 0, time.Minute: 1} {
		synctest.Test(t, func(t *testing.T) {
			var log strings.Builder
			p := NewProcess("csi", "a", "test", &Recent{}, nil)
			p.Attend(refusingServers{}, slog.New(slog.NewTextHandler(&log, nil)))
			time.Sleep(outage)
			p.Leave(true)
			if got := strings.Count(log.String(), "unknown certificate"); got != want {
				t.Errorf("%d warnings after %v, want %d", got, outage, want)
			}
		})
	}
}
