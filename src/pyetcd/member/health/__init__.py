"""Whether this member can serve: stalled disks, lost files, and being stranded. Start at `stalls`."""
