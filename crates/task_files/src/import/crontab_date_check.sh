# The command reads the clock, so only the schedule may start it for another day than today.
if [ -n "$ESCAPEMENT_REQUESTED_BY" ] || [ "$ESCAPEMENT_ATTEMPT" != 1 ] &&
  [ "$ESCAPEMENT_RUN_BUSINESS_DATE" != "$(TZ=$ESCAPEMENT_RUN_TIMEZONE command -p date +%F)" ]; then
  echo "cannot run for $ESCAPEMENT_RUN_BUSINESS_DATE: the command calls date, so it would work for today." \
    'Use $ESCAPEMENT_RUN_BUSINESS_DATE in the command and remove this check,' \
    'or run the task now and close the date with "escapement resolve".' >&2
  exit 1
fi
