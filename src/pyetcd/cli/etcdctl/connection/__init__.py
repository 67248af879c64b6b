"""The client behind the commands. It retries and reconnects as clientv3 does. Start at `client`."""
