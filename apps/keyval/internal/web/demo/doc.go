// Package demo implements keyval demo: a page that shows a real cluster at work and lets the
// user inject faults. Package [cluster] runs the nodes, [recording] keeps their events, and
// [scenes] provides guided tours.
//
// The page reads the recording as an event stream and sends the user's actions as small JSON
// requests. It works only on this machine, and only the page itself may make changes.
package demo
