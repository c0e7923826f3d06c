package admin

import (
	"context"
	"errors"
	"net/url"
	"path/filepath"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin/views"
	"pstorage/backup/objects"
	"pstorage/backup/repo"
	"pstorage/internal/gate"
	"pstorage/meta/metapb"
)

// callBackups sends a request about registered repositories or schedules, and explains its error.
func callBackups[R, T any](ctx context.Context, c *Client, method rpc[metapb.BackupsClient, R, T], request R) (reply T, err error) {
	err = c.Call(ctx, func(ctx context.Context, conn *Conn) (err error) {
		reply, err = method(metapb.NewBackupsClient(conn.Client), ctx, request)
		return err
	})
	if code, complete := backupStatusCodes[status.Code(err)]; complete {
		return reply, reword(err, code, "%s", serverMessage(err))
	}
	return reply, c.Explain("backups", err)
}

// backupStatusCodes has the refusals whose messages name their subjects.
var backupStatusCodes = map[codes.Code]Code{codes.NotFound: NotFound, codes.AlreadyExists: Exists, codes.InvalidArgument: Invalid,
	codes.FailedPrecondition: Refused, codes.Aborted: Refused}

// listBackups is callBackups for a list.
func listBackups[R, T any](ctx context.Context, c *Client, method rpc[metapb.BackupsClient, R, *T], request R) (reply *T, err error) {
	err = c.Call(ctx, func(ctx context.Context, conn *Conn) (err error) {
		reply, err = method(metapb.NewBackupsClient(conn.Client), ctx, request)
		return err
	})
	if status.Code(err) == codes.NotFound {
		return nil, reword(err, NotFound, "%s", serverMessage(err))
	}
	return reply, c.Explain("backups", err)
}

// Repositories returns the registered backup repositories, by name. It does not contact them.
func (c *Client) Repositories(ctx context.Context) ([]views.RegisteredRepository, error) {
	reply, err := listBackups(ctx, c, metapb.BackupsClient.ListBackupRepositories, &metapb.ListBackupRepositoriesRequest{})
	return views.Map(reply.GetRepositories(), views.NewRegisteredRepository), err
}

// RegisteredRepository returns a registered repository. The empty name stands for the only one.
func (c *Client) RegisteredRepository(ctx context.Context, name string) (none views.RegisteredRepository, _ error) {
	all, err := c.Repositories(ctx)
	if err != nil {
		return none, err
	}
	for _, r := range all {
		if r.Name == name || name == "" && len(all) == 1 {
			return r, nil
		}
	}
	names := strings.Join(views.Map(all, func(r views.RegisteredRepository) string { return r.Name }), ", ")
	switch {
	case len(all) == 0:
		return none, Errorf(NotFound, "no backup repository is registered in the cluster; register one with %q", "pstorage backup repo add")
	case name == "":
		return none, Errorf(Invalid, "several backup repositories are registered (%s); select one with --repo", names)
	}
	return none, Errorf(NotFound, "no backup repository is registered as %q; the cluster has %s", name, names)
}

// Registration is a registered repository with its secrets.
type Registration struct {
	RepositoryOptions
	// AppendOnly stops the cluster from applying retention and from pruning.
	AppendOnly bool
	// NoObjectLock states that the bucket is not meant to lock objects, which ends that warning.
	NoObjectLock bool
	// SessionExpires is the Unix time at which the S3 session token ends; 0: unknown.
	SessionExpires int64

	revision uint64
}

// Registration returns what is needed to open a registered repository. The empty name stands for
// the only one. It needs the admin role.
func (c *Client) Registration(ctx context.Context, name string) (*Registration, error) {
	if name == "" {
		only, err := c.RegisteredRepository(ctx, name)
		if err != nil {
			return nil, err
		}
		name = only.Name
	}
	access, err := callBackups(ctx, c, metapb.BackupsClient.GetBackupAccess, &metapb.GetBackupAccessRequest{Name: name})
	if err != nil {
		return nil, err
	}
	return newRegistration(access), nil
}

func newRegistration(access *metapb.BackupAccess) *Registration {
	r, secrets := access.GetRepository(), access.GetSecrets()
	return &Registration{AppendOnly: r.GetAppendOnly(), NoObjectLock: r.GetNoObjectLock(), revision: r.GetRevision(),
		Name: r.GetName(), ID: r.GetId(), Password: secrets.GetPassword(),
		Location: objects.Location{URL: r.GetLocation(), Endpoint: r.GetEndpoint(), Region: r.GetRegion(), CA: r.GetCa(), Addressing: r.GetAddressing(),
			AccessKey: secrets.GetAccessKey(), SecretKey: secrets.GetSecretKey(), SessionToken: secrets.GetSessionToken()},
		SessionExpires: secrets.GetSessionExpiresUnix()}
}

func (r Registration) access() *metapb.BackupAccess {
	l := r.Location
	return &metapb.BackupAccess{
		Repository: &metapb.BackupRepository{Name: r.Name, Id: r.ID, Location: l.URL, Endpoint: l.Endpoint, Region: l.Region, Ca: l.CA,
			Addressing: l.Addressing, AppendOnly: r.AppendOnly, NoObjectLock: r.NoObjectLock, Revision: r.revision},
		Secrets: &metapb.BackupSecrets{Password: r.Password, AccessKey: l.AccessKey, SecretKey: l.SecretKey, SessionToken: l.SessionToken,
			SessionExpiresUnix: r.SessionExpires}}
}

// OpenRegistered opens a registered repository. The empty name stands for the only one.
func (c *Client) OpenRegistered(ctx context.Context, name string) (*Repository, error) {
	r, err := c.Registration(ctx, name)
	if err != nil {
		return nil, err
	}
	return OpenRepository(ctx, r.RepositoryOptions)
}

// Register stores a new registration, or one that Registration has returned and the caller has
// changed. It first opens the repository, to verify the location and the secrets. A change must
// also work on the front ends.
func (c *Client) Register(ctx context.Context, r Registration) (none views.RegisteredRepository, err error) {
	if u, err := url.Parse(r.Location.Endpoint); err == nil && u.User != nil || r.Location.String() != r.Location.URL {
		return none, Errorf(Invalid, "the location and the endpoint must not contain credentials, because they are shown to all users")
	}
	if !r.Location.AsOf.IsZero() {
		return none, Errorf(Invalid, "an earlier state of a repository is read-only, and cannot be registered")
	}
	if r.Location.Addressing == "auto" {
		r.Location.Addressing = ""
	}
	opened, err := OpenRepository(ctx, r.RepositoryOptions)
	if errors.Is(err, repo.ErrNoRepository) && r.revision == 0 {
		return none, Errorf(NotFound, "%s has no backup repository; create one with %q", r.Location, "pstorage backup init")
	} else if err != nil {
		return none, err
	}
	defer opened.Close()
	if r.ID = opened.ID().String(); !r.Location.IsS3() {
		if r.Location.URL, err = filepath.Abs(r.Location.URL); err != nil {
			return none, err
		}
	}
	if r.revision != 0 {
		if _, err := gate.Open(ctx, "repository "+r.Name, worksOnFrontEnds(c, r)); err != nil {
			return none, err
		}
	}
	return c.storeRegistration(ctx, r)
}

// SetAppendOnly changes only that setting of a registered repository, which need not be reachable.
func (c *Client) SetAppendOnly(ctx context.Context, name string, appendOnly bool) (views.RegisteredRepository, error) {
	r, err := c.Registration(ctx, name)
	if err != nil {
		return views.RegisteredRepository{}, err
	}
	r.AppendOnly = appendOnly
	return c.storeRegistration(ctx, *r)
}

func (c *Client) storeRegistration(ctx context.Context, r Registration) (views.RegisteredRepository, error) {
	access := r.access()
	_, err := callBackups(ctx, c, metapb.BackupsClient.SetBackupRepository,
		&metapb.SetBackupRepositoryRequest{Repository: access.Repository, Secrets: access.Secrets})
	if err != nil {
		return views.RegisteredRepository{}, err
	}
	return c.RegisteredRepository(ctx, r.Name)
}

// Unregister makes the cluster forget a repository and its secrets. The backups stay.
func (c *Client) Unregister(ctx context.Context, name string) error {
	_, err := callBackups(ctx, c, metapb.BackupsClient.DeleteBackupRepository, &metapb.DeleteBackupRepositoryRequest{Name: name})
	return err
}
