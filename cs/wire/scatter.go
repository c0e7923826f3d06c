package wire

import "pstorage/cs/chunk"

// scatter copies the packed data of a read into their places and verifies them. Blocks without data
// become zeros. It leaves out the blocks that the call skips.
func scatter(call *Call, data []byte) {
	first := call.Offset / chunk.BlockSize
	for i, code := range call.Codes {
		dst := call.Dst[i*chunk.BlockSize:][:chunk.BlockSize]
		switch no := first + uint32(i); {
		case call.Skip.Has(no):
		case chunk.HasData(code):
			copy(dst, data)
			verify(call, no, code, dst)
		default:
			fillMissing(call, no, code, dst)
		}
		if chunk.HasData(code) {
			data = data[chunk.BlockSize:]
		}
	}
}

// scatterInPlace is scatter for packed data that are at the start of Dst already. It goes from the
// last block to the first, as each block moves towards the end or stays. The call skips none.
func scatterInPlace(call *Call) {
	first := call.Offset / chunk.BlockSize
	from := dataBlocks(call.Codes)
	for i := len(call.Codes) - 1; i >= 0; i-- {
		dst := call.Dst[i*chunk.BlockSize:][:chunk.BlockSize]
		if !chunk.HasData(call.Codes[i]) {
			fillMissing(call, first+uint32(i), call.Codes[i], dst)
			continue
		}
		from--
		if from != i {
			copy(dst, call.Dst[from*chunk.BlockSize:][:chunk.BlockSize])
		}
		verify(call, first+uint32(i), call.Codes[i], dst)
	}
}

// verifyPlaced is scatter for data that is in its place already.
func verifyPlaced(call *Call) {
	first := call.Offset / chunk.BlockSize
	for i, code := range call.Codes {
		dst := call.Dst[i*chunk.BlockSize:][:chunk.BlockSize]
		switch no := first + uint32(i); {
		case call.Skip.Has(no):
		case chunk.HasData(code):
			verify(call, no, code, dst)
		default:
			fillMissing(call, no, code, dst)
		}
	}
}

// fillMissing fills the place of a block without data with zeros. If the block is lost, an OpRead
// fails; readers of single layers look at the codes instead.
func fillMissing(call *Call, block, code uint32, dst []byte) {
	clear(dst)
	if code == chunk.Lost && call.Op == OpRead && call.Status == OK {
		call.Status, call.Aux0 = Lost, uint64(block)
	}
}

func verify(call *Call, block, code uint32, data []byte) {
	if !chunk.Verify(call.Chunk, block, code, data) {
		call.Status, call.Aux0 = Corrupt, uint64(block)
	}
}
