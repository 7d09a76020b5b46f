package client

import (
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

func TestFindMember_neverTheWrongOne(t *testing.T) {
	list := []*pb.Member{
		{ID: 0x9acd741582d7bba2, Name: "m1"}, {ID: 2, Name: "db1"}, {ID: 3, Name: "9acd741582d7bba2"}, {ID: 4, Name: "twin"}, {ID: 5, Name: "twin"},
		{ID: 6}, {ID: 7, Name: "1111222233334444"}, {ID: 8, Name: "3f4e5d6c7b8a"}, {ID: 9, Name: "2"}, {ID: 10, Name: "a"},
	}

	for text, want := range map[string]uint64{
		"m1": 0x9acd741582d7bba2, "09acd741582d7bba2": 0x9acd741582d7bba2, "db1": 2, "02": 2, "6": 6, "3f4e5d6c7b8a": 8, "a": 10,
		"aaaabbbbccccdddd": 0xaaaabbbbccccdddd,
	} {
		if m, err := FindMember(list, text); err != nil || m.GetID() != want {
			t.Errorf("%q: got %v, %v; want member %x", text, m, err, want)
		}
	}

	for text, want := range map[string]string{
		"9acd741582d7bba2": "ambiguous", "twin": "ambiguous", "2": "ambiguous", "1111222233334444": "ambiguous",
		"": "no member", "m2": "no member", "db2": "no member", "0000000000000000": "no member",
	} {
		if m, err := FindMember(list, text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, %v; want an error with %q", text, m, err, want)
		}
	}
}
