package topology

import "regexp"

// generatedID matches the host IDs that end in random digits.
var generatedID = regexp.MustCompile(`(^|-)[0-9a-f]{8,}$`)

// HostName returns the name to display for a chunk server's host. That is the host ID of its
// failure domain if an administrator chose it, and otherwise the name of the machine.
func HostName(id, machine string) string {
	if machine != "" && (id == "" || generatedID.MatchString(id)) {
		return machine
	}
	return id
}
