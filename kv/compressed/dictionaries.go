package compressed

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"go.etcd.io/bbolt"
)

// Bucket is the name of the bucket with the dictionaries. A file has this bucket if it may have
// compressed values.
//
// Under the number of each dictionary, four bytes in big-endian order, it has the CRC-32C of what
// follows, the length of the group's name as a varint, the name, and the dictionary.
var Bucket = []byte("conclave_dictionaries")

// errDamaged: a compressed value, or a dictionary, cannot be read.
var errDamaged = errors.New("compressed value is damaged")

// maxDictionaries bounds the dictionaries of a file, because each needs an encoder, which takes about
// 1 MiB of memory.
const maxDictionaries = 32

const checksumSize = 4

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// A dictionary serves the values of a group of keys. Its number is that in Zstandard's frames.
type dictionary struct {
	number  uint32
	group   string
	content []byte
}

func (d *dictionary) key() []byte { return binary.BigEndian.AppendUint32(nil, d.number) }

func (d *dictionary) encode() []byte {
	b := binary.AppendUvarint(make([]byte, checksumSize, checksumSize+binary.MaxVarintLen64+len(d.group)+len(d.content)), uint64(len(d.group)))
	b = append(append(b, d.group...), d.content...)
	binary.BigEndian.PutUint32(b, crc32.Checksum(b[checksumSize:], castagnoli))
	return b
}

func decodeDictionary(k, v []byte) (d dictionary, err error) {
	if len(k) != 4 || len(v) < checksumSize || binary.BigEndian.Uint32(v) != crc32.Checksum(v[checksumSize:], castagnoli) {
		return d, fmt.Errorf("%w: dictionary %x does not match its checksum", errDamaged, k)
	}

	groupLen, varintLen := binary.Uvarint(v[checksumSize:])
	if varintLen <= 0 || groupLen > uint64(len(v)-checksumSize-varintLen) {
		return d, fmt.Errorf("%w: dictionary %x cannot be decoded", errDamaged, k)
	}
	v = bytes.Clone(v[checksumSize+varintLen:])
	return dictionary{number: binary.BigEndian.Uint32(k), group: string(v[:groupLen]), content: v[groupLen:]}, nil
}

// load returns the dictionaries of a file, in the order of their numbers.
func load(tx *bbolt.Tx) (all []dictionary, err error) {
	b := tx.Bucket(Bucket)
	if b == nil {
		return nil, nil
	}

	err = b.ForEach(func(k, v []byte) error {
		d, err := decodeDictionary(k, v)
		all = append(all, d)
		return err
	})
	return all, err
}

// groupOf returns the name of a key's group: the key up to its second slash, not counting one at
// the beginning. That is /registry/pods/ for a pod of Kubernetes. Keys without slashes are one group.
func groupOf(key []byte) []byte {
	end := 0
	for range 2 {
		from := end
		if from == 0 && len(key) > 0 && key[0] == '/' {
			from = 1
		}
		i := bytes.IndexByte(key[from:], '/')
		if i < 0 {
			break
		}
		end = from + i + 1
	}
	return key[:end]
}
