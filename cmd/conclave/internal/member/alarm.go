package member

import (
	"context"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
)

func alarmCommand() *cli.Command {
	return &cli.Command{
		Name:  "alarm",
		Usage: "List and disarm alarms",
		Subcommands: []*cli.Command{
			{Name: "list", Usage: "List all alarms", Action: alarmAction("list", func(ctx context.Context, cl *clientv3.Client) (*clientv3.AlarmResponse, error) {
				return cl.AlarmList(ctx)
			})},
			{Name: "disarm", Usage: "Disarm all alarms", Action: alarmAction("disarm", func(ctx context.Context, cl *clientv3.Client) (*clientv3.AlarmResponse, error) {
				return cl.AlarmDisarm(ctx, &clientv3.AlarmMember{})
			}), Description: "Prints the alarms that were disarmed. An alarm that a member raised because it was out of space clears\nautomatically when space is available; a manually raised alarm stays until it is disarmed.\nThe right operate allows disarming NOSPACE. Other alarms require the root role."},
		},
	}
}

// alarmAction is a command without arguments that prints alarms.
func alarmAction(name string, call func(context.Context, *clientv3.Client) (*clientv3.AlarmResponse, error)) cli.ActionFunc {
	return session.WithArgs(0, "alarm "+name+" command accepts no arguments", func(ctx context.Context, s *session.Session, cl *clientv3.Client) error {
		resp, err := call(ctx, cl)
		if err != nil {
			return err
		}
		if (name == "list" && s.Tabular()) || s.OnTerminal() {
			return s.Print.Report(printing.Listing(printing.Alarms(resp, s.Names(cl)), "No alarms."))
		}
		return s.Print.Alarm(resp)
	})
}
