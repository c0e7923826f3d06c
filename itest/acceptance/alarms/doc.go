// Package alarms tries whether a cluster tells its administrator what is wrong: it does one fault
// after the other to real processes on hosts of their own, and looks at stat, top and get-event.
//
// # Requirements
//
// The alarms test first stops each metadata server host for 12 s under write load, which must not
// raise an alarm. It then injects and clears each fault in -kinds. Within 10 s, the cause must
// appear in the first ten lines of stat, in top at 80x24, and as a single event. The alarm must
// clear afterward. Clock skew and S.M.A.R.T. failures are simulated.
// TestAnHourOfMaintenanceRaisesNoAlarm covers longer maintenance in virtual time.
//
// # DESIGN
//
// The hosts are network namespaces with names of their own. h1 to h3 have a metadata server and a
// chunk server each, h4 has a chunk server on a small disk, and front has the front end. The host
// late joins for the fault of its certificate.
//
// Goroutines: those of the processes (package cluster), and the writers of a fault, which end with
// it.
package alarms
