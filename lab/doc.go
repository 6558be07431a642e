// Package lab makes a cluster on one machine, with the nodes n1 to nN. Each node runs a real
// mosixd, and has its own network, PID, mount, UTS and IPC namespaces. A bridge in a separate
// network namespace connects the nodes. Its one invariant: everything that belongs to a node ends
// with the node's init. All other state of a lab is in two places that are named after the lab: a
// directory in Root, and the cgroup mosix-lab.NAME. So Down can always remove everything.
//
//	machine                         node n1 (n2, n3 … alike)
//	/run/mosix-lab/lab/             /run/mosix-lab/
//	  lab.json     list of nodes      bin/     mosixd mosixctl and files of --bind; first in PATH
//	  links.json   shapes of links
//	  switch.json  PID of the switch
//	  authority/   cluster's keys     state/   = n1/ of the machine, for root only
//	  n1/ n2/ …                       etc/     the machine's /etc; links in the node's /etc point to it
//	    init.json  PID of its init  /home/user1, /home/user2, /home/root
//	    init.sock  init's socket    /tmp /var/tmp /run /home /dev/shm   private tmpfs
//	    agent.log mosixd.toml id/   /proc /dev/pts                      private
//
// PID 1 of a node is the init of the lab: "mosixctl lab-init". It makes the mounts, reaps
// processes, and serves requests on init.sock: start or stop the agent, start a program for a user,
// cut a link. It keeps running after "lab up" or the agent has ended.
//
// With Options.Link, and after Lab.Shape, "mosixctl lab-switch" replaces the bridge and shapes the
// links. It ends with the last init.
package lab
