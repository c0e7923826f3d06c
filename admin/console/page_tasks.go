package console

import (
	"cmp"
	"context"
	"slices"

	"pstorage/admin"
	"pstorage/admin/console/action"
	"pstorage/admin/views"
)

type tasksData struct {
	Tasks listing[views.Task]
	// Dialogs are the user's actions that have outlasted their requests, such as one that waits for
	// a confirmation. The user may have left their pages.
	Dialogs []action.State
}

func (c *Console) tasks(p *page) {
	data := tasksData{Dialogs: slices.DeleteFunc(views.Map(c.dialogs.Of(p.User.Name), (*action.Dialog).State), func(s action.State) bool {
		wasQuick := !s.Running() && s.Ended.Sub(s.Began) < quickDialogTimeout
		return wasQuick || s.Task != ""
	})}
	problem := p.ask(func(ctx context.Context) error {
		all, err := c.cluster.Tasks(ctx)
		data.Tasks = paged(p, all, pageRows, "page")
		return err
	})
	data.Tasks.Problem = problem
	p.show("tasks", "tasks", "Tasks", data)
}

type backgroundData struct {
	views.Task
	Problem string // why the task is unknown at the moment
}

// task shows one of the user's actions, or else a task of the cluster. Every console can show that.
func (c *Console) task(p *page) {
	id := p.request.PathValue("id")
	if dialog := c.dialogs.Find(p.User.Name, id); dialog != nil {
		if state := dialog.State(); p.Query.Has("follow") && state.HasResultPage() {
			p.redirect(state.Result())
		} else {
			p.show("tasks", "task", state.Title, state)
		}
		return
	}
	data, unknown := backgroundData{}, false
	data.Problem = p.ask(func(ctx context.Context) (err error) {
		data.Task, err = c.cluster.Task(ctx, id)
		unknown = admin.CodeOf(err) == admin.NotFound
		return err
	})
	if unknown {
		p.missing("This task does not exist.")
		return
	}
	data.ID = id
	p.show("tasks", "background", "Task "+id, data)
}

// taskTone returns the class with which a task's state is shown.
func taskTone(state string) string {
	return cmp.Or(map[string]string{views.TaskSucceeded: "good", views.TaskFailed: "bad", views.TaskRunning: "busy"}[state], "plain")
}
