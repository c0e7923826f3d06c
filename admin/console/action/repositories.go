package action

import (
	"context"
	"errors"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"pstorage/admin"
	"pstorage/backup/objects"
	"pstorage/meta/services/backups"
)

const (
	inDirectory = "Directory"
	inBucket    = "S3 bucket"
	ifBucket    = "store=" + inBucket
	// maxRepositoryPassword is the length of the longest password that the commands read.
	maxRepositoryPassword = 1024
)

// repositoryFields returns the fields of a repository, with those for its password.
func repositoryFields(passwords ...Field) []Field {
	return slices.Concat([]Field{
		{Name: "name", Label: "Name", Example: "offsite"},
		{Name: "store", Label: "Storage", Kind: Choice, Choices: []string{inDirectory, inBucket}, Default: inDirectory, Unlisted: true},
		{Name: "directory", Label: "Directory", Flag: "--repo", When: "store=" + inDirectory, Example: "/mnt/nfs/backups", Location: true,
			Hint: "It must be mounted at this path on each host that runs a metadata server or targetd, outside /home, /root and /tmp."},
		{Name: "bucket", Label: "Bucket and prefix", Flag: "--repo", When: ifBucket, Example: "s3://backups/pcs1", Location: true, Hint: "The bucket must exist."},
		{Name: "endpoint", Label: "Endpoint", Flag: "--s3-endpoint", When: ifBucket, Example: "https://s3.example.com", Location: true, Optional: true,
			Hint: "Leave empty for Amazon S3."},
		{Name: "access-key", Label: "Access key", Kind: Secret, When: ifBucket},
		{Name: "secret-key", Label: "Secret key", Kind: Secret, When: ifBucket},
	}, passwords, []Field{
		{Name: "region", Label: "Region", Flag: "--s3-region", When: ifBucket, Optional: true, More: true},
		{Name: "addressing", Label: "Addressing style", Flag: "--s3-addressing", When: ifBucket, Kind: Choice, None: "auto", Optional: true, More: true,
			Choices: []string{"", objects.PathStyle, objects.VirtualHostStyle}},
		{Name: "append-only", Label: "Append-only", Flag: "--append-only", Kind: Check, Optional: true, More: true,
			Hint: "The cluster never deletes from the repository, so schedules apply no retention."},
	})
}

var repositoryActions = []*Action{
	{ID: "create-repository", run: addRepository, commands: repositoryCommands, Title: "Create a backup repository", Button: "Create",
		Words: words("backup repo add --password-file FILE"), Next: backupsPage,
		About: "A repository holds encrypted, deduplicated backups outside the cluster.",
		Fields: repositoryFields(Field{Name: "password", Label: "Repository password", Kind: Secret,
			Hint: "Keep a copy outside the cluster. It is never shown again, and no backup can be restored without it."},
			Field{Name: "again", Label: "Confirm password", Kind: Secret})},
	{ID: "attach-repository", run: addRepository, Title: "Attach an existing backup repository", Button: "Attach",
		Words: words("backup repo add --password-file FILE"), Next: "/repository?name={name}",
		About:  "The cluster can then restore the repository's backups, including those of other clusters, and add its own.",
		Fields: repositoryFields(Field{Name: "password", Label: "Repository password", Kind: Secret})},
	{ID: "remove-repository", run: removeRepository, Title: "Remove repository {name}", Button: "Remove",
		Words: words("backup repo remove --password-file FILE"), Next: backupsPage, Destroys: true,
		About: "The cluster forgets the repository and its password. The backups are kept, and you can attach the repository again.",
		Fields: []Field{{Name: "name", Kind: Given}, {Name: "password", Label: "Repository password", Kind: Secret,
			Hint: "This proves that the cluster does not have the last copy. If you have none, run the command without --password-file, which saves it."}}},
}

func repositoryCommands(a *Action, values url.Values) [][]string {
	initialize := Action{Words: words("backup init --password-file FILE"),
		Fields: slices.DeleteFunc(slices.Clone(a.Fields), func(f Field) bool { return f.Name == "name" || f.Name == "append-only" })}
	return [][]string{initialize.Args(values), a.Args(values)}
}

func (t *task) location() (objects.Location, error) {
	if t.text("store") != inBucket {
		if !filepath.IsAbs(t.text("directory")) {
			return objects.Location{}, admin.Errorf(admin.Invalid, "the directory must be an absolute path, such as /mnt/nfs/backups")
		}
		return objects.Location{URL: filepath.Clean(t.text("directory"))}, nil
	}
	l := objects.Location{URL: t.text("bucket"), Endpoint: t.text("endpoint"), Region: t.text("region"), Addressing: t.text("addressing"),
		AccessKey: strings.TrimSpace(t.text("access-key")), SecretKey: strings.TrimSpace(t.text("secret-key"))}
	if !l.IsS3() {
		return l, admin.Errorf(admin.Invalid, "specify the bucket as s3://BUCKET or s3://BUCKET/PREFIX, and the server's URL as the endpoint")
	}
	return l, nil
}

// addRepository creates or attaches.
func addRepository(ctx context.Context, t *task) error {
	location, err := t.location()
	if err != nil {
		return err
	}
	r := admin.Registration{AppendOnly: t.text("append-only") != "",
		Name: t.text("name"), Location: location, Password: []byte(t.text("password"))}
	if _, err := t.admin.RegisteredRepository(ctx, r.Name); err == nil {
		return admin.Errorf(admin.Exists, "repository %s already exists; choose another name", r.Name)
	} else if admin.CodeOf(err) != admin.NotFound {
		return err
	}
	t.progress("opening the repository")
	if err := transfers.Acquire(ctx, 1); err != nil {
		return err
	}
	defer transfers.Release(1)
	if t.Action.ID == "create-repository" {
		if err := initRepository(ctx, t, r.RepositoryOptions); err != nil {
			return err
		}
	}
	registered, err := t.admin.Register(ctx, r)
	return t.result(err, "registered %s as %s", registered.Location, registered.Name)
}

// initRepository accepts an existing repository with the same password, so that a form whose
// registration has failed can be submitted again.
func initRepository(ctx context.Context, t *task, o admin.RepositoryOptions) error {
	switch password := t.text("password"); {
	case password != t.text("again"):
		return errPasswordsDiffer
	case password != strings.TrimSpace(password) || len(password) > maxRepositoryPassword: // a password file could not hold it
		return admin.Errorf(admin.Invalid, "the password must have at most %d bytes, and must not begin or end with a space", maxRepositoryPassword)
	}
	err := checkEmpty(o.Location)
	if err == nil {
		var created *admin.Repository
		created, err = admin.InitRepository(ctx, o)
		created.Close()
	}
	if admin.CodeOf(err) != admin.Exists {
		return t.result(err, "created a repository in %s", o.Location)
	}
	existing, err := admin.OpenRepository(ctx, o)
	existing.Close()
	switch admin.CodeOf(err) {
	case admin.NotFound:
		return admin.Errorf(admin.Exists, "%s is not empty; choose an empty or a new directory", o.Location)
	case admin.Refused:
		return admin.Errorf(admin.Exists, "%s already has a repository; attach it, or choose another location: %w", o.Location, err)
	}
	return t.result(err, "%s already has a repository with this password", o.Location)
}

// checkEmpty keeps the metadata server from writing among the files of the system or of a server.
// Only the last element of the path may be missing.
func checkEmpty(l objects.Location) error {
	if l.IsS3() {
		return nil
	}
	entries, err := os.ReadDir(l.URL)
	if slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() != "lost+found" }) {
		return admin.Errorf(admin.Exists, "%s is not empty", l)
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	// With a mistyped mount point, the backups would go to this host's system disk.
	if _, err := os.Stat(filepath.Dir(l.URL)); err != nil {
		return admin.Errorf(admin.Invalid, "check the path, and that its file system is mounted: %w", err)
	}
	return nil
}

func removeRepository(ctx context.Context, t *task) error {
	r, err := t.admin.RegisteredRepository(ctx, t.text("name"))
	if err == nil {
		err = t.admin.CheckPasswordCopy(ctx, r.Name, []byte(t.text("password")))
	}
	if err != nil && !errors.Is(err, backups.ErrSecretsLost) { // then the cluster has no copy to lose
		return err
	}
	if err = t.admin.Unregister(ctx, t.text("name")); err == nil && !r.LockedUntil.IsZero() {
		t.say("warning: the cluster no longer renews the repository's object locks, which end at %s UTC", r.LockedUntil.UTC().Format(time.DateTime))
	}
	return t.result(err, "removed repository %s; its backups remain in %s", r.Name, r.Location)
}
