package networks

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"

	"pstorage/internal/smallfile"
)

// maxText bounds the file that is read.
const maxText = 64 << 10

// Texts are the settings as an administrator writes them. A host keeps them in a JSON file, for
// daemons that start while no metadata server answers. Part of the format.
type Texts struct {
	Back  string `json:"back,omitempty"`
	Front string `json:"front,omitempty"`
}

// Parse reads the settings.
func (t Texts) Parse() (Settings, error) { return Parse(t.Back, t.Front) }

// Load reads a host's file.
func Load(path string) (t Texts, err error) {
	data, err := smallfile.Read(path, smallfile.DefaultLimit)
	if err != nil {
		return t, err
	}
	if len(data) > maxText || json.Unmarshal(data, &t) != nil {
		return Texts{}, fmt.Errorf("%s: %w", path, ErrSyntax)
	}
	return t, nil
}

// Save replaces the file, unless it says the same.
func (t Texts) Save(path string) error {
	if have, err := Load(path); err == nil && have == t {
		return nil
	}
	data, err := json.Marshal(t)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	return smallfile.Replace(path, append(data, '\n'), 0o644)
}
