-------------------------------- MODULE Wrong ---------------------------------
(***************************************************************************)
(* Mistakes that were made in real systems, to see that TLC finds them. A  *)
(* model file puts one in the place of what is right.                      *)
(***************************************************************************)
EXTENDS Model

(* Half of an even number of voters is taken for a majority.               *)
HalfIsEnough(some, all) == 2 * Cardinality(some \intersect all) >= Cardinality(all)

(* In the joint phase only the new voters are asked.                       *)
NewVotersAlone(c, some) == IsMajority(some, c.voters)
===============================================================================
