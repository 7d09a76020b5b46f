package member

import (
	"context"
	"errors"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// operatorAlarms has both alarms raised, and a caller with the right operate.
type operatorAlarms struct{ clientv3.Maintenance }

func (operatorAlarms) AlarmList(context.Context) (*clientv3.AlarmResponse, error) {
	return &clientv3.AlarmResponse{Alarms: []*pb.AlarmMember{{Alarm: pb.AlarmType_CORRUPT}, {Alarm: pb.AlarmType_NOSPACE}}}, nil
}

func (operatorAlarms) AlarmDisarm(_ context.Context, alarm *clientv3.AlarmMember) (*clientv3.AlarmResponse, error) {
	if alarm.Alarm != pb.AlarmType_NOSPACE {
		return nil, rpctypes.ErrPermissionDenied
	}
	return &clientv3.AlarmResponse{Alarms: []*pb.AlarmMember{(*pb.AlarmMember)(alarm)}}, nil
}

func TestDisarmPermitted_returnsDisarmedAlarmsWithDenial(t *testing.T) {
	disarmed, err := disarmPermitted(t.Context(), operatorAlarms{})

	if len(disarmed.Alarms) != 1 || disarmed.Alarms[0].Alarm != pb.AlarmType_NOSPACE {
		t.Errorf("disarmed %v, want NOSPACE", disarmed.Alarms)
	}
	if !errors.Is(err, rpctypes.ErrPermissionDenied) {
		t.Errorf("error %v, want a denial", err)
	}
}
