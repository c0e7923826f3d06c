package cluster

import (
	"cmp"
	"context"
	"io"
	"time"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
)

// TaskCommand returns `pstorage task`.
func TaskCommand(env *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use: "task", Short: "List and cancel background tasks",
		Long: `Manage the cluster's background work. A task is started with "flatten --background", in the web
console or through the REST API. Scheduled backups, prunes, mirror transfers and merges of snapshot
levels are listed too, as are releases of chunk servers and drains of hosts.

Hosts that run targetd and have the admin role do the work, which continues after a change of
leader. If no such host can run a task, the leading metadata server runs it.`,
		Example: "  pstorage -c pcs1 task list\n  pstorage -c pcs1 task cancel 7",
		Args:    env.UnknownCommand,
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	ids := cmdutil.First(cmdutil.CompleteFrom(env, (*admin.Client).Tasks, func(t views.Task) string { return t.ID }))
	cmd.AddCommand(&cobra.Command{
		Use: "list [ID]", Short: "List tasks with their state and progress",
		Long: `List releases, drains and the scheduled work that is running or due, followed by the unfinished tasks
and the last 1,024 finished ones, newest first. With ID, list only that task.`,
		Example: "  pstorage -c pcs1 task list\n  pstorage -c pcs1 task list 7 --json",
		Args:    cmdutil.AtMost(1), ValidArgsFunction: ids, RunE: env.RunE(runListTasks),
	}, &cobra.Command{
		Use: "cancel ID", Short: "Cancel a task",
		Long: `Cancel a task that has not finished. A volume that was being flattened remains a clone. A volume
that was being restored remains incomplete: restore the same backup again, or delete the volume.
Canceling a release is the same as "rm-cs --cancel", and canceling a drain as "shaman undrain".

Scheduled work cannot be canceled. Change or remove its schedule or mirror instead.`,
		Example: "  pstorage -c pcs1 task cancel 7",
		Args:    cmdutil.Exactly("ID"), ValidArgsFunction: ids, RunE: env.RunE(runCancelTask),
	})
	return cmd
}

func runListTasks(ctx context.Context, env *cmdutil.Env, args []string) error {
	if len(args) == 0 {
		all, err := env.Admin().Tasks(ctx)
		return cmdutil.Show(env, all, err, taskTable)
	}
	task, err := env.Admin().Task(ctx, args[0])
	return cmdutil.Show(env, []views.Task{task}, err, taskTable)
}

func taskTable(w io.Writer, all []views.Task) error {
	return print.List(w, []string{"ID", "KIND", "SUBJECT", "STATE", "PROGRESS", "HOST", "TOKEN", "STARTED (UTC)", "ERROR"}, all, func(t views.Task) []string {
		subject, started := cmp.Or(t.Volume, "/"), t.Created.Format(time.DateTime)
		if t.Kind == views.TaskRelease || t.Kind == views.TaskDrain {
			subject, started = t.Title, "-"
		} else if t.Scheduled {
			subject = t.Title
		}
		return []string{t.ID, t.Kind, subject, t.State, t.Progress(), cmp.Or(t.Host, "-"), cmp.Or(t.Token, "-"), started, cmp.Or(t.Error, "-")}
	})
}

func runCancelTask(ctx context.Context, env *cmdutil.Env, args []string) error {
	task, err := env.Admin().CancelTask(ctx, args[0])
	return env.Result(task, err, "%s", task.Outcome())
}
