"""Constants of protocols, formats and etcd that pyetcd no longer names."""

from __future__ import annotations

from pyetcd.storage.bolt.errors import DatabaseError

CLUSTER_VERSION = "3.7.0"
FAST = "FastLeaseKeepAlive"  # a feature gate
FAMILY = "pyetcd_connection_"  # begins the names of each connection's metrics
FREE = "free"  # a type of page
NO_PUTS = 0  # of WatchCreateRequest.FilterType
OWN_FAULTS = (DatabaseError, OSError, MemoryError)  # failures of a member, not of a request
RECOMMENDED_QUOTA_BYTES_MAX = 8 << 30
SETUP_FAILED = "discovery failed"  # etcd's message for most failed starts
TOO_LARGE = 413  # an HTTP status
UINT64 = 0xFFFFFFFFFFFFFFFF

# A class, a type of record and a response code in DNS
IN = 1
SRV = 33
NO_SUCH_NAME = 3
