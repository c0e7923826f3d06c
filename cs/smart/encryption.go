package smart

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"pstorage/cs/luks"
	"pstorage/internal/smallfile"
)

// How a directory is encrypted at rest. Programs read these words, so they never change.
const (
	Plain    = "none"
	DiskKey  = "disk-key" // LUKS with the cluster's key
	DMCrypt  = "dm-crypt" // set up by the administrator
	Declared = "declared" // by other means, according to the administrator
)

// DeclaredFile returns the file that lists the directories that are encrypted by other means than
// dm-crypt, one per line. root is the prefix of all configuration.
func DeclaredFile(root string) string { return filepath.Join("/", root, "etc/pstorage/encrypted.list") }

// Encryption returns how an existing path is encrypted. declared is the result of DeclaredFile.
func Encryption(path, declared string) string {
	devices, _ := Below(path)
	return encryptionOf(path, devices, declared)
}

func encryptionOf(path string, devices []string, declared string) string {
	if how := encryptionBelow(devices, 0); how != Plain {
		return how
	}
	text, _ := smallfile.ReadText(declared, smallfile.DefaultLimit) // without it, nothing is declared
	for line := range strings.Lines(text) {
		dir := strings.TrimSpace(line)
		if filepath.IsAbs(dir) && strings.HasPrefix(path+"/", strings.TrimSuffix(dir, "/")+"/") {
			return Declared
		}
	}
	return Plain
}

// encryptionBelow returns Plain unless every way from the devices down to a disk leads through
// dm-crypt.
func encryptionBelow(devices []string, depth int) string {
	var found []string
	for _, device := range devices {
		dir, err := filepath.EvalSymlinks(device)
		if err != nil || depth > deepest {
			return Plain
		}
		if exists(filepath.Join(dir, "partition")) {
			dir = filepath.Dir(dir)
		}
		found = append(found, encryptionAt(dir, depth))
	}
	if len(found) == 0 || slices.Contains(found, Plain) {
		return Plain
	}
	return found[0]
}

func encryptionAt(dir string, depth int) string {
	id, _ := os.ReadFile(filepath.Join(dir, "dm/uuid"))
	name, _ := os.ReadFile(filepath.Join(dir, "dm/name"))
	// Other devices of cryptsetup, such as CRYPT-VERITY and CRYPT-INTEGRITY, do not encrypt.
	encrypts := strings.HasPrefix(string(id), "CRYPT-LUKS") || strings.HasPrefix(string(id), "CRYPT-PLAIN")
	switch {
	case encrypts && strings.HasPrefix(string(name), luks.NamePrefix):
		return DiskKey
	case encrypts:
		return DMCrypt
	}
	members, _ := filepath.Glob(filepath.Join(dir, "slaves/*")) // the pattern is good
	return encryptionBelow(members, depth+1)
}
