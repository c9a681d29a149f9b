"""What stories are made of: pages, machines, nodes and stand-ins."""
