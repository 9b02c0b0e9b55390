holdfast-tape 1
# Each start writes the access file. A sync in the task that does so would block all requests while the disk stalls.
setup: seconds=1
