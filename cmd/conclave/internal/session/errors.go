package session

import "errors"

// ErrFeatureLevel explains the server's "not capable" error.
var ErrFeatureLevel = errors.New("the cluster does not support this yet: if it is new or restored, start all of its founding members, " +
	"or remove those that are permanently lost; otherwise, after all members run this version, run conclave upgrade finish")
