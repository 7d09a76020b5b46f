package testfuzz

import (
	"bytes"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
)

// tokens have a special meaning in some format: extreme numbers, separators, escapes and odd characters.
var tokens = []string{
	"\x00", "\x01", "\x7f", "\x80", "\xff", "\x00\x00\x00\x00", "\xff\xff\xff\xff", "\x3f\xff\xff\xff", "\xff\xff\xff\x7f",
	"\xff\xff\xff\xff\xff\xff\xff\xff\x7f", "\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01",
	"0", "-1", "1e9", "65536", "9223372036854775807", "18446744073709551616", "null",
	" ", "\t", "\n", "\r", ",", ":", "=", "/", "..", "#", "@", "&", "*", "-", `"`, "'", "[", "]", "{", "}",
	`\`, `\n`, "%", "%00", "%2f", "%ff", "\u00a0", "\u00e9", "\u200b", "\ufeff",
}

// mutate replaces arguments by changed copies. It prefers few changes, which leave most of an input valid.
func mutate(r *rand.Rand, args []reflect.Value, seeds [][]any) {
	for more := true; more; more = r.IntN(2) == 0 {
		i := r.IntN(len(args))
		old := args[i]
		donor := reflect.ValueOf(seeds[r.IntN(len(seeds))][i])

		v := reflect.New(old.Type()).Elem()
		switch {
		case v.Kind() == reflect.String:
			v.SetString(string(mutateBytes(r, []byte(old.String()), []byte(donor.String()))))
		case v.Kind() == reflect.Slice:
			v.SetBytes(slices.Clip(mutateBytes(r, bytes.Clone(old.Bytes()), donor.Bytes())))
		case v.Kind() == reflect.Bool:
			v.SetBool(!old.Bool())
		case v.CanInt():
			v.SetInt(int64(mutateNumber(r, uint64(old.Int()))))
		default:
			v.SetUint(mutateNumber(r, old.Uint()))
		}
		args[i] = v
	}
}

func mutateNumber(r *rand.Rand, n uint64) uint64 {
	return []uint64{0, n + 1, n - 1, n ^ 1<<r.IntN(8), n ^ 1<<r.IntN(64), math.MaxInt64, math.MaxUint64, r.Uint64()}[r.IntN(8)]
}

// mutateBytes makes one change to b, which it may overwrite. donor is a seed from which it may copy bytes.
func mutateBytes(r *rand.Rand, b, donor []byte) []byte {
	token := []byte(tokens[r.IntN(len(tokens))])
	if len(b) == 0 {
		return token
	}

	from, to := span(r, b)
	switch r.IntN(12) {
	case 0, 1:
		b[from] ^= 1 << r.IntN(8)
	case 2:
		b[from] = byte(r.Uint32())
	case 3:
		b[from] += byte(r.IntN(2)*2 - 1) // add or subtract 1
	case 4, 5:
		copy(b[from:], token)
	case 6:
		return slices.Insert(b, from, token...)
	case 7:
		return slices.Replace(b, from, to, token...)
	case 8:
		return slices.Delete(b, from, to)
	case 9:
		return slices.Concat(b[:to], b[from:]) // duplicate the span
	case 10:
		if len(donor) > 0 {
			i, j := span(r, donor)
			return slices.Insert(b, from, donor[i:j]...)
		}
	default:
		return b[:from]
	}
	return b
}

// span returns a part of b that is not empty: a few bytes, or a line.
func span(r *rand.Rand, b []byte) (from, to int) {
	from = r.IntN(len(b))
	if n := bytes.IndexByte(b[from:], '\n'); n >= 0 && r.IntN(4) == 0 {
		return bytes.LastIndexByte(b[:from], '\n') + 1, from + n + 1
	}
	return from, min(len(b), from+1+r.IntN(1<<r.IntN(6)))
}

// Edit returns a copy of a file with changed bytes. It is for formats of fixed pages, in which an
// inserted byte would destroy everything after it. Each edit has four bytes: a page, an offset in it (two
// bytes, big-endian), and the bits to invert. Pages and offsets wrap around.
func Edit(file []byte, pageSize int, edits []byte) []byte {
	file = bytes.Clone(file)
	for ; len(edits) >= 4 && len(file) > 0; edits = edits[4:] {
		offset := int(edits[1])<<8 | int(edits[2])
		file[(int(edits[0])*pageSize+offset%pageSize)%len(file)] ^= edits[3]
	}
	return file
}
