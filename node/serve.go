package node

import (
	"context"
	"time"

	"mosix/node/control"
	"mosix/node/page"
)

// serveUsers opens the control socket, the metrics and the live page. stop closes them.
func (n *Node) serveUsers() (stop func(), err error) {
	l, err := control.Listen(n.conf.ControlSocket())
	if err != nil {
		return nil, err
	}
	n.spawn(func() {
		if err := n.server.Serve(l); err != nil && n.ctx.Err() == nil {
			n.log.Error("the control socket has failed", "err", err)
		}
	})
	ports, closePorts := context.WithCancel(n.ctx)
	n.spawn(func() { n.servePort(ports, "metrics", n.conf.Metrics, n.met.Serve) })
	n.spawn(func() { n.servePort(ports, "the live page", n.conf.Page, page.New(n.server).Serve) })
	return func() {
		closePorts()
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		defer cancel()
		_ = n.server.Shutdown(ctx) // the agent ends, also with open requests
	}, nil
}

// servePort runs serve until ctx ends, unless address is empty. The agent can work without these
// ports. So an error, such as a port in use, is logged and serve is retried.
func (n *Node) servePort(ctx context.Context, what, address string, serve func(context.Context, string) error) {
	for first := true; address != ""; first = false {
		err := serve(ctx, address)
		if err == nil || ctx.Err() != nil {
			return
		}
		if first {
			n.log.Error("cannot serve "+what+"; trying again every 10 s", "address", address, "err", err)
		}
		if !pause(ctx, 10*time.Second) {
			return
		}
	}
}
