package wire

import (
	"fmt"
	"slices"

	"pstorage/cs/chunk"
	"pstorage/cs/storeapi"
)

// digestEntry is the size of one block's code and digest in a reply.
const digestEntry = chunk.CodeSize + chunk.DigestSize

// digest executes OpDigest and OpDigestLayer.
func (w *work) digest(sc *serverConn, r *request, a storeapi.Access, rep *reply) error {
	blocks := int(r.length / chunk.BlockSize)
	w.codes = slices.Grow(w.codes[:0], blocks)[:blocks]
	digests := make([]chunk.Digest, blocks)
	if err := sc.srv.cfg.Engine.Digests(r.chunk, a, r.offset, r.length, w.codes, digests, r.op.alone()); err != nil {
		return err
	}
	at := len(w.out)
	w.out = appendSums(w.out, w.codes)
	for i := range digests {
		w.out = append(w.out, digests[i][:]...)
	}
	rep.sums, rep.aux0, rep.aux1 = uint16(blocks), sc.load(r), uint64(crc(w.out[at:]))
	return nil
}

func takeDigests(r *reply, call *Call, payload []byte) error {
	n := int(call.Length / chunk.BlockSize)
	if int(r.sums) != n || len(payload) != digestEntry*n {
		return fmt.Errorf("%w: digest request for %d blocks returned %d in %d bytes", ErrProtocol, n, r.sums, len(payload))
	}
	if uint64(crc(payload)) != r.aux1 {
		return fmt.Errorf("%w: checksum mismatch in a list of digests", ErrProtocol)
	}
	call.Codes = getSums(call.Codes, payload, n)
	call.Digests = call.Digests[:0]
	for digest := range slices.Chunk(payload[chunk.CodeSize*n:], chunk.DigestSize) {
		call.Digests = append(call.Digests, chunk.Digest(digest))
	}
	return nil
}

// conclusiveParts returns aux1 of the reply to an OpTable; see Call.Conclusive.
func conclusiveParts(e storeapi.DataPath, r *request) (parts uint64) {
	for at := uint32(0); at < r.length; at += MaxData {
		if e.Conclusive(r.chunk, r.offset+at, min(MaxData, r.length-at)) {
			parts |= 1 << (at / MaxData)
		}
	}
	return parts
}

// Conclusive reports what storeapi.DataPath.Conclusive says about the i-th block of a completed
// OpTable.
func (call *Call) Conclusive(i int) bool { return call.Aux1&(1<<(i*chunk.BlockSize/MaxData)) != 0 }
