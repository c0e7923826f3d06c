package join

import (
	"context"
	"crypto/x509"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/meta/trust"
)

func TestKeepRetriesAsOftenAsTheCertificateNeeds(t *testing.T) {
	const day = 24 * time.Hour
	for name, c := range map[string]struct {
		age      time.Duration
		failure  error
		min, max int // attempts in a minute
	}{
		"expired, no leader":         {120 * day, ErrNotNow, 25, 31},
		"from the future, no leader": {-60 * day, ErrNotNow, 25, 31},
		"the local clock is wrong":   {120 * day, trust.ErrClock, 2, 3},
		"due and valid":              {60 * day, ErrNotNow, 1, 1},
		"still due after a renewal":  {60 * day, nil, 1, 1},
		"fresh":                      {day, nil, 0, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			begin := time.Now().Add(-c.age)
			own := &trust.Credentials{Certificate: &x509.Certificate{NotBefore: begin, NotAfter: begin.Add(trust.NodeTime)}}
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			attempts := 0
			keep(ctx, func() (*trust.Credentials, error) { return own, nil },
				func(context.Context) error { attempts++; return c.failure }, slog.New(slog.DiscardHandler))
			if attempts < c.min || attempts > c.max {
				t.Errorf("%s: %d attempts, want %d to %d", name, attempts, c.min, c.max)
			}
		})
	}
}
