package systemd

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"os/exec"
	"strings"
)

// Inputs are the variables and credentials that a service and its drop-ins give to its program.
type Inputs struct {
	unit   string
	values struct {
		Environment, PassEnvironment, UnsetEnvironment, ImportCredential property[string]
		LoadCredential, LoadCredentialEncrypted                          property[[2]string]
		SetCredential, SetCredentialEncrypted                            property[pair[[]byte]]
		EnvironmentFiles                                                 property[pair[bool]] // true: it may be missing
	}
}

// property is a D-Bus array, as busctl prints it.
type property[T any] struct{ Data []T }

// pair is a D-Bus structure of a string and a value.
type pair[T any] struct {
	name  string
	value T
}

// UnmarshalJSON reads the array that busctl prints for a structure.
func (p *pair[T]) UnmarshalJSON(text []byte) error {
	return json.Unmarshal(text, &[]any{&p.name, &p.value})
}

// InputsOf returns the inputs of a service. It uses D-Bus, because "systemctl show" cannot print
// credentials, and quotes variables in a way that systemd-run rejects.
func InputsOf(ctx context.Context, unit string) (Inputs, error) {
	object := "/org/freedesktop/systemd1/unit/"
	for _, c := range []byte(unit) {
		if 'a' <= c && c <= 'z' {
			object += string(rune(c))
		} else {
			object += fmt.Sprintf("_%02x", c)
		}
	}
	out, err := exec.CommandContext(ctx, "busctl", "--json=short", "call", "org.freedesktop.systemd1", object,
		"org.freedesktop.DBus.Properties", "GetAll", "s", "org.freedesktop.systemd1.Service").Output()
	if err != nil {
		return Inputs{}, fmt.Errorf("cannot read the settings of %s: busctl: %w", unit, err)
	}
	return parseInputs(unit, out)
}

func parseInputs(unit string, reply []byte) (Inputs, error) {
	in := Inputs{unit: unit}
	if err := json.Unmarshal(reply, &struct{ Data []any }{[]any{&in.values}}); err != nil {
		return Inputs{}, fmt.Errorf("cannot read the settings of %s: %w", unit, err)
	}
	return in, nil
}

// Arguments returns the options with which systemd-run starts a transient unit that has the inputs.
func (in Inputs) Arguments(transient string) []string {
	args, v := []string{"--unit=" + transient}, in.values
	set := func(name, value string) { args = append(args, "--property="+name+"="+value) }
	for _, variable := range v.Environment.Data { // %d is already expanded
		args = append(args, "--setenv="+strings.ReplaceAll(variable, "/credentials/"+in.unit, "/credentials/"+transient))
	}
	for _, file := range v.EnvironmentFiles.Data {
		if file.value {
			file.name = "-" + file.name
		}
		set("EnvironmentFile", file.name)
	}
	for _, name := range v.PassEnvironment.Data {
		set("PassEnvironment", name)
	}
	for _, variable := range v.UnsetEnvironment.Data {
		set("UnsetEnvironment", escapeBytes([]byte(variable)))
	}
	for _, c := range v.LoadCredential.Data {
		set("LoadCredential", c[0]+":"+c[1])
	}
	for _, c := range v.LoadCredentialEncrypted.Data {
		set("LoadCredentialEncrypted", c[0]+":"+c[1])
	}
	for _, c := range v.SetCredential.Data { // any user can read these from systemd too
		set("SetCredential", c.name+":"+escapeBytes(c.value))
	}
	for _, c := range v.SetCredentialEncrypted.Data {
		set("SetCredentialEncrypted", c.name+":"+base64.StdEncoding.EncodeToString(c.value))
	}
	for _, pattern := range v.ImportCredential.Data {
		set("ImportCredential", pattern)
	}
	return args
}

func escapeBytes(data []byte) string {
	var text strings.Builder
	for _, c := range data {
		fmt.Fprintf(&text, `\x%02x`, c)
	}
	return text.String()
}
