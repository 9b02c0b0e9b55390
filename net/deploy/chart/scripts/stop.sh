# Services need time to stop sending requests here. Pods that are deleted together decide one after the other.
sleep $((5 + 3 * ${HOLDFAST_NAME##*-}))
# Keep voting while another member is down. One check could fall into an election, so there are two.
needed() { HOME=/nonexistent holdfast cluster can-stop "$HOLDFAST_NAME"; [ $? = 1 ]; }
while needed || { sleep 1; needed; }; do sleep 2; done
