"""Constants and small utilities that any part of the server may use. They neither log nor read the configuration.

clock           wall-clock and monotonic time
scheduler       orders and limits the event-loop work that remote parties trigger
threads         runs blocking work
limits          fixed limits and timeouts
member_bounds   limits on a member's attributes
feature_level   the replicated formats that this release supports
node_error      fatal errors and exit codes
"""
