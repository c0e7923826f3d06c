// Package raftlog passes the log messages of the Raft library to slog.
package raftlog

import (
	"context"
	"log/slog"
	"strings"

	"github.com/hashicorp/go-hclog"
)

// preVoteRefusal begins the messages about refused pre-votes. A server that cannot hear the leader
// asks 20 times a second for as long as that lasts, and the cluster's health reports it.
const preVoteRefusal = "rejecting pre-vote request"

// logger passes Raft's messages to slog, one level lower: Raft warns of events that are normal,
// such as an election or a slow peer.
type logger struct {
	hclog.Logger // for the methods that Raft does not call
	log          *slog.Logger
}

// New returns a logger for Raft.
func New(l *slog.Logger) hclog.Logger {
	return &logger{hclog.NewNullLogger(), l.With("part", "raft")}
}

func (l *logger) Log(level hclog.Level, msg string, args ...any) {
	if strings.HasPrefix(msg, preVoteRefusal) {
		level = hclog.Debug
	}
	l.log.Log(context.Background(), levelOf(level), msg, args...)
}

func levelOf(level hclog.Level) slog.Level {
	switch {
	case level >= hclog.Error:
		return slog.LevelError
	case level == hclog.Warn:
		return slog.LevelInfo
	}
	return slog.LevelDebug
}

func (l *logger) Trace(string, ...any)           {}
func (l *logger) Debug(msg string, args ...any)  { l.Log(hclog.Debug, msg, args...) }
func (l *logger) Info(msg string, args ...any)   { l.Log(hclog.Info, msg, args...) }
func (l *logger) Warn(msg string, args ...any)   { l.Log(hclog.Warn, msg, args...) }
func (l *logger) Error(msg string, args ...any)  { l.Log(hclog.Error, msg, args...) }
func (l *logger) IsDebug() bool                  { return true }
func (l *logger) IsInfo() bool                   { return true }
func (l *logger) IsWarn() bool                   { return true }
func (l *logger) IsError() bool                  { return true }
func (l *logger) Named(string) hclog.Logger      { return l }
func (l *logger) ResetNamed(string) hclog.Logger { return l }
func (l *logger) With(args ...any) hclog.Logger {
	return &logger{l.Logger, l.log.With(args...)}
}
