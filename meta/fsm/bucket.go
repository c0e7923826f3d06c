package fsm

import (
	"slices"

	bolt "go.etcd.io/bbolt"

	"pstorage/internal/boltsum"
)

// Names of buckets and fixed keys; part of the format.
var (
	clusterBucket  = []byte("cluster")
	configBucket   = []byte("config")
	serversBucket  = []byte("servers")
	membersBucket  = []byte("members")
	nodesBucket    = []byte("nodes")
	namesBucket    = []byte("names")
	chunksBucket   = []byte("chunks")
	countsBucket   = []byte("counts")
	replicasBucket = []byte("replicas")
	garbageBucket  = []byte("garbage")
	watchBucket    = []byte("watch")

	targetsBucket      = []byte("targets")
	accountsBucket     = []byte("accounts")
	reservationsBucket = []byte("reservations")
	snapshotsBucket    = []byte("snapshots")
	layersBucket       = []byte("layers")
	childrenBucket     = []byte("over")
	retiredBucket      = []byte("formers")
	exportsBucket      = []byte("exports")
	hostsBucket        = []byte("hosts")
	certifiedBucket    = []byte("certified")
	tokensBucket       = []byte("tokens")
	contentsBucket     = []byte("contents")
	servingBucket      = []byte("serving")
	resourcesBucket    = []byte("resources")
	eventsBucket       = []byte("events")
	conditionsBucket   = []byte("standing")
	deliveredBucket    = []byte("delivered")
	samplesBucket      = []byte("samples")
	requestsBucket     = []byte("requests")
	requestOrderBucket = []byte("request-order")
	apiTokensBucket    = []byte("api-tokens")
	claimsBucket       = []byte("claims")
	claimOwnersBucket  = []byte("claim-owners")
	claimOrderBucket   = []byte("claim-order")
	tasksBucket        = []byte("tasks")
	mirrorsBucket      = []byte("mirrors")
	packsBucket        = []byte("packs")

	allBuckets = slices.Concat([][]byte{clusterBucket, configBucket, serversBucket, membersBucket, nodesBucket, namesBucket,
		chunksBucket, countsBucket, replicasBucket, garbageBucket, watchBucket, targetsBucket, accountsBucket, reservationsBucket,
		snapshotsBucket, layersBucket, childrenBucket, retiredBucket, exportsBucket}, laterBuckets)
	// laterBuckets do not exist in snapshots of the first release.
	laterBuckets = [][]byte{indexBucket, hostsBucket, certifiedBucket, tokensBucket, contentsBucket, servingBucket, resourcesBucket,
		eventsBucket, conditionsBucket, deliveredBucket, samplesBucket, requestsBucket, requestOrderBucket,
		apiTokensBucket, claimsBucket, claimOrderBucket, claimOwnersBucket, tasksBucket, mirrorsBucket, packsBucket}

	versionKey    = []byte("version")
	appliedKey    = []byte("applied")
	lastNodeKey   = []byte("last-node")
	lastServerKey = []byte("last-server")
	lastMemberKey = []byte("last-member")
	recoveredKey  = []byte("recovered")
	layersKey     = []byte("layers") // new ones are above this (recover_numbers.go)
	nameKey       = []byte("name")
	idKey         = []byte("id")
	passwordKey   = []byte("password")
	lastEventKey  = []byte("last-event")
	eventsKey     = []byte("events") // how many are in the bucket of that name
	lastTargetKey = []byte("last-target")
	levelKey      = []byte("level")
	keyKey        = []byte("key")
	epochKey      = []byte("epoch")
	protectionKey = []byte("protection")
	contentsKey   = []byte("contents") // bytes in the bucket of that name
	knownKey      = []byte("known")    // the last node that the state knew before the cluster was first recovered
)

// bucket is a bucket of the database that is opened on first use. Most transactions use three or
// four, and opening all of them would cost more than the rest of a lookup.
//
// A read that meets damage does not return (Machine.View, Machine.update).
type bucket struct {
	tx      *bolt.Tx
	name    []byte
	opened  *boltsum.Bucket
	written bool
}

func (b *bucket) open() *boltsum.Bucket {
	if b.opened == nil {
		b.opened = boltsum.OpenBucket(b.tx, b.name)
	}
	return b.opened
}

// Get is boltsum.Bucket.Get.
func (b *bucket) Get(key []byte) []byte { return b.open().Get(key) }

// Cursor is boltsum.Bucket.Cursor.
func (b *bucket) Cursor() *boltsum.Cursor { return b.open().Cursor() }

// ForEach is boltsum.Bucket.ForEach.
func (b *bucket) ForEach(f func(key, value []byte) error) error { return b.open().ForEach(f) }

// createBucket replaces a bucket, if it exists, by an empty one.
func createBucket(tx *bolt.Tx, name []byte) error {
	if tx.Bucket(name) != nil {
		if err := tx.DeleteBucket(name); err != nil {
			return err
		}
	}
	if _, err := tx.CreateBucket(name); err != nil {
		return err
	}
	return boltsum.ResetTwin(tx, name)
}
