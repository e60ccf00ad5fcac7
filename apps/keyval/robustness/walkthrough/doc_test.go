// Package walkthrough keeps the README and the pages that it leads to true: its
// tests run every command that they show, as a reader would, and compare their tables
// with the program.
//
// A ```bash block is run line by line, in the order of the file:
//
//   - keyval and go run ./apps/keyval start a node, which then runs on as in a
//     terminal of its own; a command of another kind is run as soon as all say that
//     they serve. keyval archive run likewise runs on, and is ready with its first base;
//   - keyval get and its other commands, curl and the rest run to their end; lines that
//     begin with "# => " are what they print, "..." standing for anything. What
//     they print at once counts: nothing is asked for again;
//   - a ```text block directly after the bash block is the whole output of its last
//     command. Its words must match, except those with digits, such as times and sizes.
//     status, members, doctor and events may print more lines, and in another order;
//   - in an output, /root and /home/NAME stand for the home directory;
//   - "# on 192.168.0.1" says whose home directory is seen from there on;
//   - "# on each machine" runs each command on 192.168.0.1 to 192.168.0.3, with NAME
//     and IP set, as to node1 and 192.168.0.1;
//   - "# Ctrl-C" interrupts the node that was started last, and "# Ctrl-C in
//     node1's terminal" that one, which must then end without an error. "# Ctrl-C in each
//     node's terminal" interrupts all;
//   - "# node1 crashes" kills that node, and "# node1 exits" waits until it has
//     exited without an error.
//
// A command that the tests do not know how to run fails them. Each file is
// walked through on loopback addresses and in home directories of its own. The quick tests
// have the README and the tutorial, and the long ones the other pages.
//
// The pages about packages and services run as root on Debian machines with systemd, which
// tools/scripts/machines.sh boots. There, every command but scp runs as written. make systemd-check runs them.
package walkthrough
