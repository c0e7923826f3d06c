package cmdutil

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync"

	"pstorage/admin"
	"pstorage/admin/size"
	"pstorage/cli/print"
)

// Diagnostic is a line of standard error with --json. Only the error that ends a command has a
// code and an exit code.
type Diagnostic struct {
	Level    string     `json:"level"` // info, warning or error
	Code     admin.Code `json:"code,omitempty"`
	Message  string     `json:"message"`
	ExitCode int        `json:"exit_code,omitempty"`
}

func (d Diagnostic) write(w io.Writer) error {
	encoder := json.NewEncoder(w)
	encoder.SetEscapeHTML(false)
	return encoder.Encode(d)
}

// diagnostics is standard error. With --json it turns each line of text into a Diagnostic, so that
// no command needs to handle the flag for its warnings and progress messages.
type diagnostics struct {
	w       io.Writer
	json    *bool // set only when the flags are parsed
	mu      sync.Mutex
	partial []byte // an unfinished line
}

// Write implements io.Writer.
func (d *diagnostics) Write(p []byte) (int, error) {
	if !*d.json {
		return d.w.Write(p)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for d.partial = append(d.partial, p...); ; {
		line, rest, complete := bytes.Cut(d.partial, []byte("\n"))
		if !complete {
			return len(p), nil
		}
		d.partial = rest
		if err := d.writeLine(string(line)); err != nil {
			return 0, err
		}
	}
}

func (d *diagnostics) writeLine(line string) error {
	if line == "" {
		return nil
	}
	if line[0] == '{' && json.Valid([]byte(line)) { // a log record, or the final error
		_, err := fmt.Fprintln(d.w, line)
		return err
	}
	if text, found := strings.CutPrefix(line, "warning: "); found {
		return Diagnostic{Level: "warning", Message: text}.write(d.w)
	}
	return Diagnostic{Level: "info", Message: line}.write(d.w)
}

// GuardOutput escapes control characters in both output streams, since names and messages come from
// other users and hosts, and makes standard error follow --json.
func (env *Env) GuardOutput() {
	env.Out, env.Err = print.Escaped(env.Out), &diagnostics{w: print.Escaped(env.Terminal()), json: &env.JSON}
}

// Terminal returns standard error without the conversion to JSON. Prompts are written there.
func (env *Env) Terminal() io.Writer {
	if d, ok := env.Err.(*diagnostics); ok {
		return d.w
	}
	return env.Err
}

// ReportError writes the error that ended a command to standard error.
func (env *Env) ReportError(command string, err error) {
	message, exit := size.InText(err.Error()), ExitCode(err)
	switch {
	case env.JSON:
		fmt.Fprintln(env.Err) // ends an unfinished line
		_ = Diagnostic{"error", errorCode(err), message, exit}.write(env.Err)
	case errors.Is(err, ErrPrinted):
	case exit == ExitUsage:
		fmt.Fprintf(env.Err, "%s: %s\nSee '%[1]s --help'.\n", command, message)
	default:
		fmt.Fprintf(env.Err, "%s: %s\n", command, message)
	}
}

// LogHandler returns a handler that writes log records as text, or as JSON with --json.
func (env *Env) LogHandler(w io.Writer, level slog.Level) slog.Handler {
	if !env.JSON {
		return slog.NewTextHandler(w, &slog.HandlerOptions{Level: level})
	}
	return slog.NewJSONHandler(w, &slog.HandlerOptions{Level: level, ReplaceAttr: asDiagnostic})
}

// asDiagnostic gives a log record the keys and levels of a Diagnostic.
func asDiagnostic(groups []string, a slog.Attr) slog.Attr {
	switch level, isLevel := a.Value.Any().(slog.Level); {
	case len(groups) > 0:
	case a.Key == slog.MessageKey:
		a.Key = "message"
	case isLevel && level == slog.LevelWarn:
		a.Value = slog.StringValue("warning")
	case isLevel:
		a.Value = slog.StringValue(strings.ToLower(level.String()))
	}
	return a
}
