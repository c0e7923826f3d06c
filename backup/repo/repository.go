package repo

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"pstorage/backup/objects"
)

const (
	configKey     = "config"
	configCopyKey = "config-copy" // without the configuration, every backup would be lost
	reserveKey    = "reserve"
	// reserveSize is the space that Delete and Prune can claim in a full store.
	reserveSize = 1 << 20
)

// Repository is an open backup repository.
type Repository struct {
	store    objects.Store
	config   config
	keys     keys
	packSize int
	salvage  *salvage // nil: reading fails at damage
}

func newRepository(store objects.Store, c config, master []byte) *Repository {
	return &Repository{store: store, config: c, keys: deriveKeys(master), packSize: defaultPackSize}
}

// ID returns the repository's identity, which does not depend on its location.
func (r *Repository) ID() ID { return r.config.ID }

// Init creates a repository. It fails with ErrInitialized if the store already has one.
func Init(ctx context.Context, store objects.Store, password []byte) (*Repository, error) {
	return initWithCost(ctx, store, password, defaultCost)
}

func initWithCost(ctx context.Context, store objects.Store, password []byte, c cost) (*Repository, error) {
	if len(password) == 0 {
		return nil, errors.New("the repository password is empty")
	}
	for _, prefix := range []string{configKey, packsDir} {
		for _, err := range store.List(ctx, prefix) {
			if err == nil {
				err = fmt.Errorf("%v: %w", store, ErrInitialized)
			}
			return nil, err
		}
	}
	cfg, master := newConfig(password, c)
	r := newRepository(store, cfg, master)
	for _, dir := range rootDirs {
		if err := r.putEnd(ctx, dir); err != nil {
			return nil, err
		}
	}
	if err := r.fillReserve(ctx); err != nil {
		return nil, err
	}
	if err := r.writeConfig(ctx); err != nil {
		return nil, err
	}
	return r, nil
}

// writeConfig reads the configuration back, because not every server has conditional writes.
func (r *Repository) writeConfig(ctx context.Context) error {
	data := r.config.encode()
	if err := r.putOnce(ctx, configKey, data); err != nil {
		return err
	}
	stored, err := r.store.Get(ctx, configKey)
	if err != nil {
		return err
	}
	if !bytes.Equal(stored, data) {
		return fmt.Errorf("%v: %w", r.store, ErrInitialized)
	}
	return r.store.Put(ctx, configCopyKey, data)
}

// Open opens an existing repository.
func Open(ctx context.Context, store objects.Store, password []byte) (*Repository, error) {
	cfg, err := readConfig(ctx, store, configKey)
	if errors.Is(err, ErrNoRepository) || errors.Is(err, ErrDamaged) {
		if second, copyErr := readConfig(ctx, store, configCopyKey); !errors.Is(copyErr, ErrNoRepository) {
			cfg, err = second, copyErr
		}
	}
	if err != nil {
		return nil, err
	}
	master, err := cfg.masterKey(password)
	if err != nil {
		return nil, fmt.Errorf("%v: %w", store, err)
	}
	return newRepository(store, cfg, master), nil
}

func readConfig(ctx context.Context, store objects.Store, key string) (config, error) {
	data, err := store.Get(ctx, key)
	if errors.Is(err, objects.ErrNotFound) {
		return config{}, fmt.Errorf("%v: %w", store, ErrNoRepository)
	} else if err != nil && !errors.Is(err, objects.ErrSize) {
		return config{}, err
	}
	cfg, err := decodeConfig(data)
	if err != nil {
		return cfg, fmt.Errorf("%v: %w", store, err)
	}
	return cfg, nil
}

// Initialized returns the time at which the store received the repository's configuration. In a
// copy, that is usually the time of the copy. It is zero if the configuration is missing.
func (r *Repository) Initialized(ctx context.Context) (time.Time, error) {
	for info, err := range r.store.List(ctx, configKey) {
		if err != nil || info.Key == configKey {
			return info.Modified, err
		}
	}
	return time.Time{}, nil
}

// putOnce writes an object unless another writer has done so.
func (r *Repository) putOnce(ctx context.Context, key string, data []byte) error {
	if err := r.store.Put(ctx, key, data); !errors.Is(err, objects.ErrExists) {
		return err
	}
	return nil
}

// exists reports whether the store has an object.
func (r *Repository) exists(ctx context.Context, key string) (bool, error) {
	err := r.store.ReadAt(ctx, key, make([]byte, 1), 0)
	if errors.Is(err, objects.ErrNotFound) {
		return false, nil
	} else if errors.Is(err, objects.ErrSize) {
		return true, nil
	}
	return err == nil, err
}

// putUrgent writes a small object that is needed to free space, even if the store is full.
func (r *Repository) putUrgent(ctx context.Context, key string, data []byte) error {
	err := r.store.Put(ctx, key, data)
	if errors.Is(err, objects.ErrFull) && r.store.Delete(ctx, reserveKey) == nil {
		err = r.store.Put(ctx, key, data)
	}
	return err
}

// fillReserve writes the reserve if it is missing. Random data occupies space in a store that
// compresses.
func (r *Repository) fillReserve(ctx context.Context) error {
	if found, err := r.exists(ctx, reserveKey); found || err != nil {
		return err
	}
	data := make([]byte, reserveSize)
	rand.Read(data)
	return r.putOnce(ctx, reserveKey, data)
}
