package backup

import (
	"errors"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
)

const salvageUsage = "write zeros in place of damaged data, list the lost ranges, and exit with code 6 if there are any"

// showRestored writes the JSON of a restore that has ended with err, and reports the ranges that a
// salvage has lost.
func showRestored(env *cmdutil.Env, r *admin.Repository, result views.Restored, err error) error {
	if err != nil {
		return err
	}
	result.Lost, err = r.Lost()
	for _, lost := range result.Lost {
		env.Say("lost %d bytes at offset %d of %s", lost.Length, lost.Offset, lost.Volume)
	}
	return errors.Join(err, env.ShowJSON(result, nil))
}
