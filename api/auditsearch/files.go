package auditsearch

import (
	"bytes"
	"errors"
	"hash/fnv"
	"io"
	"os"
)

const (
	blockBytes = 64 << 10
	// maxLineBytes is more than any record has.
	maxLineBytes = 1 << 20
	// idBytes is the length of the prefix that identifies a file. It includes the number and time of the first record.
	idBytes = 64
)

// logFile reads the lines of a file backwards.
type logFile struct {
	*os.File
	id     uint64 // unlike the name, it survives a rotation
	start  int64  // the offset of buffer
	buffer []byte // read, but not yet returned
}

// openLogFile opens a file at its end.
func openLogFile(name string) (*logFile, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}

	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}

	hash := fnv.New64a()
	if _, err := io.Copy(hash, io.NewSectionReader(f, 0, idBytes)); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &logFile{File: f, id: hash.Sum64(), start: size}, nil
}

// offset returns how many bytes are left.
func (f *logFile) offset() int64 { return f.start + int64(len(f.buffer)) }

// previousLine returns the line before the offset. It returns an overlong line in parts.
func (f *logFile) previousLine() ([]byte, error) {
	for {
		newline := bytes.LastIndexByte(f.buffer, '\n')
		if newline >= 0 || f.start == 0 || len(f.buffer) > maxLineBytes {
			line := f.buffer[newline+1:]
			f.buffer = f.buffer[:max(newline, 0)]
			return line, nil
		}

		// The buffer has no complete line, so prepend the previous block of the file.
		size := min(f.start, blockBytes)
		block := make([]byte, size+int64(len(f.buffer)))
		if _, err := f.ReadAt(block[:size], f.start-size); err != nil {
			return nil, err
		}
		copy(block[size:], f.buffer)
		f.buffer = block
		f.start -= size
	}
}
