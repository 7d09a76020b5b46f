package merge

import (
	"encoding/binary"
	"errors"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"
)

// keyLost is the row of the meta bucket in which package kv lists the lost values.
const keyLost = "conclaveLost"

var errLostList = errors.New("the list of lost values cannot be decoded")

// lostHeads returns the heads in the row keyLost, by ID.
func lostHeads(list []byte) (map[string][]byte, error) {
	heads := map[string][]byte{}
	for len(list) > 0 {
		var fields [3]uint64 // main revision, sub revision, length of the head
		for i := range fields {
			var n int
			if fields[i], n = binary.Uvarint(list); n <= 0 {
				return nil, errLostList
			}
			list = list[n:]
		}
		if fields[2] > uint64(len(list)) {
			return nil, errLostList
		}
		heads[string(idOf(fields[0], fields[1]))], list = list[:fields[2]], list[fields[2]:]
	}
	return heads, nil
}

// idOf returns the ID of a record that is not a deletion.
func idOf(main, sub uint64) []byte {
	return binary.BigEndian.AppendUint64(append(binary.BigEndian.AppendUint64(nil, main), '_'), sub)
}

// withoutValue returns the head of a plain record.
func withoutValue(plain []byte) ([]byte, error) {
	var record mvccpb.KeyValue
	if err := proto.Unmarshal(plain, &record); err != nil {
		return nil, err
	}
	record.Value = nil
	return proto.Marshal(&record)
}
