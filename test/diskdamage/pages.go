package diskdamage

import (
	"encoding/binary"
	"fmt"
	"os"
)

var (
	pageSize = os.Getpagesize()
	le       = binary.LittleEndian
)

// Record is a key and its value in a bbolt file. They occupy the bytes from Start to End.
type Record struct {
	Bucket, Key string
	Value       []byte
	Start, End  int
}

// LiveRecords returns the records of the newest transaction of a bbolt file. Unlike bbolt, it
// survives any damage.
func LiveRecords(file []byte) (records []Record, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("invalid bbolt file: %v", p)
		}
	}()

	const rootAt, txidAt, header, element, branch = 32, 64, 16, 16, 1
	file = file[:len(file):len(file)]
	meta := file
	visits := 0
	if le.Uint64(file[pageSize+txidAt:]) > le.Uint64(file[txidAt:]) {
		meta = file[pageSize:]
	}

	var walk func(bucket string, page int)
	walk = func(bucket string, page int) {
		if visits++; visits > len(file)/header {
			panic("the pages form a cycle")
		}

		for i := range int(le.Uint16(file[page+10:])) {
			at := page + header + i*element
			if le.Uint16(file[page+8:]) == branch {
				walk(bucket, int(le.Uint64(file[at+8:]))*pageSize)
				continue
			}

			start := at + int(le.Uint32(file[at+4:]))
			value := start + int(le.Uint32(file[at+8:]))
			end := value + int(le.Uint32(file[at+12:]))
			key := string(file[start:value])
			switch {
			case le.Uint32(file[at:]) == 0:
				records = append(records, Record{bucket, key, file[value:end], start, end})
			case le.Uint64(file[value:]) == 0: // an inline bucket
				walk(key, value+header)
			default:
				walk(key, int(le.Uint64(file[value:]))*pageSize)
			}
		}
	}

	walk("", int(le.Uint64(meta[rootAt:]))*pageSize)
	return records, nil
}
